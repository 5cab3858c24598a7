"""The former names in miniredis.  __init__.py explains the three tables."""

MOVED: dict[str, str] = {
    "miniredis.blocking": "miniredis.clients.blocking",
    "miniredis.buckets": "miniredis.keyspace.buckets",
    "miniredis.clients.general_path": "miniredis.clients.plain_path",
    "miniredis.command_facts": "miniredis.introspection.facts",
    "miniredis.command_help": "miniredis.introspection.help",
    "miniredis.digest": "miniredis.keyspace.digest",
    "miniredis.eviction": "miniredis.keyspace.eviction",
    "miniredis.expiry": "miniredis.keyspace.expiry",
    "miniredis.file_claims": "miniredis.process.file_claims",
    "miniredis.geohash": "miniredis.values.geohash",
    "miniredis.glob": "miniredis.keyspace.glob",
    "miniredis.host": "mini_infra.former.redis_host",
    "miniredis.latency": "miniredis.monitoring.latency",
    "miniredis.listening": "miniredis.settings.listening",
    "miniredis.machine": "miniredis.process.machine",
    "miniredis.metrics": "miniredis.monitoring.metrics",
    "miniredis.notifications": "miniredis.keyspace.notifications",
    "miniredis.option_kinds": "miniredis.settings.option_kinds",
    "miniredis.options": "miniredis.settings.options",
    "miniredis.pausing": "miniredis.clients.pausing",
    "miniredis.persistence.promise": "miniredis.persistence.durability",
    "miniredis.pubsub": "miniredis.clients.pubsub",
    "miniredis.replication.full_copy": "miniredis.replication.full_resync",
    "miniredis.scripting.bits": "mini_infra.former.lua.bits",
    "miniredis.scripting.lua_json": "mini_infra.former.lua.lua_json",
    "miniredis.scripting.lua_msgpack": "mini_infra.former.lua.lua_msgpack",
    "miniredis.scripting.structs": "mini_infra.former.lua.structs",
    "miniredis.slowlog": "miniredis.monitoring.slowlog",
    "miniredis.stats": "miniredis.monitoring.stats",
    "miniredis.tracking": "miniredis.clients.tracking",
    "miniredis.usage": "miniredis.introspection.usage",
}

SPLIT: dict[str, tuple[str, ...]] = {
    "miniredis.host": ("miniredis.process.host",),
}

NAMES: dict[str, dict[str, str]] = {
    "miniredis.client": {"miniredis.client": "STRANGER=UNAUTHENTICATED STRANGER_LIMIT=UNAUTHENTICATED_LIMIT"},
    "miniredis.commands.clients": {
        "miniredis.commands.clients": "CALM=ANY_TIME",
        "miniredis.clients.listing": "SESSION_BYTES flags_of",
    },
    "miniredis.commands.cluster": {"mini_infra.former.redis_names": "USAGES=CLUSTER_USAGES"},
    "miniredis.commands.memory": {"miniredis.clients.listing": "SESSION_BYTES queued_bytes"},
    "miniredis.commands.strings": {
        "miniredis.values.long_double": "LONG_DOUBLE_LEAST LONG_DOUBLE_LIMIT LONG_DOUBLE_TEXT_MAX"
    },
    "miniredis.engine": {"miniredis.wire.quoting": "ESCAPED quoted"},
    "miniredis.errors": {"miniredis.errors": "TooMuchForAStranger=TooLargeBeforeLogin"},
    "miniredis.keyspace.buckets": {"miniredis.values.indexing": "FILL_STEP"},
    "miniredis.keyspace.eviction": {
        "miniredis.keyspace.memory": "WEIGHINGS_MAX",
        "miniredis.keyspace.rules": "LFU_INITIAL LFU_MAX LRU_BITS",
        "miniredis.keyspace.weights": "ELEMENT_OVERHEAD EMPTY_BYTES EXPIRY_OVERHEAD KEY_OVERHEAD SAMPLES SCORED_OVERHEAD "
        "STEPS elements_weight weight_of",
    },
    "miniredis.monitoring.monitor": {"miniredis.wire.quoting": "ESCAPED"},
    "miniredis.monitoring.stats": {"mini_infra.former.redis_names": "CommandCounters"},
    "miniredis.persistence.child": {"miniredis.persistence.temporary_files": "remove_temporary temporary_name"},
    "miniredis.persistence.files": {
        "miniredis.persistence.child": "RETRY_MS",
        "miniredis.persistence.rewriting": "REWRITE_DELAY_MAX_MS REWRITE_FAILURES",
    },
    "miniredis.persistence.fork_snapshotter": {"serving.system": "PR_SET_PDEATHSIG"},
    "miniredis.persistence.rdb_format": {
        "mini_infra.former.redis_names": "MODULE_DOUBLE MODULE_END MODULE_FLOAT MODULE_SIGNED MODULE_STRING MODULE_UNSIGNED"
    },
    "miniredis.persistence.rdb_writer": {"miniredis.persistence.rdb_strings": "COMPRESSED_FROM INTEGER_LONGEST"},
    "miniredis.process.file_claims": {"durable.system": "FLOCK"},
    "miniredis.process.host": {"miniredis.process.host": "ShutdownWish=ShutdownOptions"},
    "miniredis.process.machine": {"serving.system": "PAGE"},
    "miniredis.replication.full_resync": {"miniredis.replication.full_resync": "FullCopy=FullResync"},
    "miniredis.scripting.sandbox": {"mini_infra.former.redis_names": "SANDBOX"},
    "miniredis.scripting.scripts": {
        "mini_infra.former.redis_names": "SHEBANG_FLAGS",
        "miniredis.scripting.arguments": "EXACT_MAX",
        "miniredis.scripting.sandbox": "DEPTH_MAX",
        "miniredis.scripting.shebang": "ALLOW_STALE DECLARABLE",
    },
    "miniredis.scripting.tail_calls": {"mini_infra.former.redis_names": "FUNCTION_HEAD SIZE_OF_SIZE"},
    "miniredis.server": {
        "miniredis.client": "BLOCKED DENIED ENDING LOOPBACK shown_address",
        "miniredis.persistence.durability": "LOSS",
    },
    "miniredis.session": {
        "miniredis.session": "DOES=EFFECT_FLAGS MAY=WHEN_ALLOWED_FLAGS",
        "mini_infra.former.redis_names": "unknown_subcommand",
        "miniredis.clients.plain_path": "IN_SUBSCRIPTION SUBSCRIBING UNQUEUED unknown_below",
        "miniredis.errors": "SHOWN_MAX printed unknown_command",
    },
    "miniredis.settings.option_kinds": {"mini_infra.former.redis_names": "no_defragmentation"},
    "miniredis.settings.options": {
        "mini_infra.former.redis_names": "no_defragmentation something",
        "miniredis.settings.option_kinds": "CLIENT_CLASSES memory_size",
    },
    "miniredis.wire.requests": {"miniredis.wire.fast": "COUNTS"},
}
