"""The former names in ratelimit.  __init__.py explains the three tables."""

MOVED: dict[str, str] = {
    "ratelimit.allow_list": "ratelimit.matching.allow_list",
    "ratelimit.answers": "ratelimit.service.answers",
    "ratelimit.busiest": "ratelimit.service.busiest",
    "ratelimit.callers": "ratelimit.matching.callers",
    "ratelimit.circuit_breaker": "ratelimit.stores.circuit_breaker",
    "ratelimit.envoy": "ratelimit.service.envoy",
    "ratelimit.failing": "ratelimit.stores.failing",
    "ratelimit.headers": "ratelimit.responses.headers",
    "ratelimit.matching.who": "ratelimit.matching.client_address",
    "ratelimit.memory_store": "ratelimit.stores.memory",
    "ratelimit.metrics": "ratelimit.service.metrics",
    "ratelimit.options": "ratelimit.service.options",
    "ratelimit.outage": "ratelimit.stores.outage",
    "ratelimit.paths": "ratelimit.matching.paths",
    "ratelimit.patience": "ratelimit.timeout",
    "ratelimit.problem": "ratelimit.responses.problem",
    "ratelimit.protobuf": "ratelimit.service.protobuf",
    "ratelimit.questions": "ratelimit.service.questions",
    "ratelimit.redis_address": "ratelimit.stores.redis_address",
    "ratelimit.redis_cluster": "ratelimit.stores.redis_cluster",
    "ratelimit.redis_link": "ratelimit.stores.redis_link",
    "ratelimit.redis_script": "ratelimit.stores.redis_script",
    "ratelimit.redis_store": "ratelimit.stores.redis",
    "ratelimit.reload": "ratelimit.config.reload",
    "ratelimit.rules": "ratelimit.matching.rules",
    "ratelimit.rules_file": "ratelimit.config.rules_file",
    "ratelimit.sync_redis_store": "ratelimit.stores.sync_redis",
    "ratelimit.toml_reading": "ratelimit.config.toml_reading",
    "ratelimit.verdicts": "ratelimit.matching.verdicts",
    "ratelimit.watched_file": "ratelimit.config.watched_file",
    "ratelimit.who": "ratelimit.matching.client_address",
}

SPLIT: dict[str, tuple[str, ...]] = {
    "ratelimit.redis_link": ("ratelimit.stores.redis_connection",),
    "ratelimit.rules_file": ("ratelimit.config.rules_schema", "ratelimit.config.toml_reading"),
}

NAMES: dict[str, dict[str, str]] = {
    "ratelimit.config.reload": {"ratelimit.config.watched_file": "LOOK_MS SETTLE_MS"},
    "ratelimit.matching.rules": {
        "ratelimit.matching.paths": "PART normal_path",
        "ratelimit.matching.callers": "EVERYONE VALUE_MOST Absent hashed header_of short",
    },
    "ratelimit.server": {
        "ratelimit.service.http_api": "FIELD_NAMES FORBIDDEN Handler TOP_MOST USAGE as_response json_response"
    },
    "ratelimit.stores.memory": {"ratelimit.stores.shards": "SWEPT_AT_ONCE TICKS TRIES TRIES_MAX"},
    "ratelimit.stores.redis": {
        "ratelimit.stores.sync_redis": "SyncRedisStore",
        "ratelimit.stores.redis_cluster": "Unheard",
    },
    "ratelimit.stores.redis_link": {"ratelimit.stores.redis_address": "AddressError without_password"},
    "ratelimit.stores.sync_redis": {"ratelimit.stores.call_queue": "POLL_S"},
    "ratelimit.timeout": {"ratelimit.timeout": "Patience=PauseAwareTimeout"},
}
