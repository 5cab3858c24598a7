"""The settings with their types, for mypy and editors.  `make settings` writes this file from the options."""

from serving.config import TypedSettings


class SentinelSettings(TypedSettings):
    """The values of `miniredis.sentinel.options.OPTIONS`."""

    port: int
    sentinel: tuple[tuple[str, ...], ...]
    protected_mode: bool
    user: tuple[tuple[str, ...], ...]
    bind: tuple[str, ...]
    unixsocket: str
    unixsocketperm: int
    tcp_backlog: int
    tcp_keepalive: int
    timeout: int
    maxclients: int
    requirepass: str
    loglevel: str
    logfile: str
    syslog_enabled: bool
    syslog_ident: str
    syslog_facility: str
    daemonize: bool
    supervised: str
    pidfile: str
    dir: str
    dial: tuple[str, ...]
    log_format: str
    ready_file: str
    drain_seconds: int
    aclfile: str
    tls_port: int
    tls_replication: bool
    maxmemory: int
    maxmemory_policy: str
    maxmemory_samples: int
    maxmemory_eviction_tenacity: int
    lfu_log_factor: int
    lfu_decay_time: int
    active_expire_effort: int
    lazyfree_lazy_eviction: bool
    lazyfree_lazy_expire: bool
    lazyfree_lazy_server_del: bool
    lazyfree_lazy_user_del: bool
    lazyfree_lazy_user_flush: bool
    activerehashing: bool
    activedefrag: bool
    active_defrag_cycle_min: int
    active_defrag_cycle_max: int
    active_defrag_ignore_bytes: int
    active_defrag_threshold_lower: int
    active_defrag_threshold_upper: int
    active_defrag_max_scan_fields: int
    tracking_table_max_keys: int
    hash_max_listpack_entries: int
    hash_max_listpack_value: int
    list_max_listpack_size: int
    list_compress_depth: int
    set_max_intset_entries: int
    set_max_listpack_entries: int
    set_max_listpack_value: int
    zset_max_listpack_entries: int
    zset_max_listpack_value: int
    hll_sparse_max_bytes: int
    list_max_ziplist_entries: str
    list_max_ziplist_value: str
    stream_node_max_bytes: int
    stream_node_max_entries: int
    save: tuple[tuple[int, int], ...]
    dbfilename: str
    rdbcompression: bool
    rdbchecksum: bool
    rdb_save_incremental_fsync: bool
    rdb_del_sync_files: bool
    stop_writes_on_bgsave_error: bool
    sanitize_dump_payload: str
    appendonly: bool
    appendfsync: str
    appendfilename: str
    appenddirname: str
    no_appendfsync_on_rewrite: bool
    auto_aof_rewrite_percentage: int
    auto_aof_rewrite_min_size: int
    aof_rewrite_incremental_fsync: bool
    aof_load_truncated: bool
    aof_use_rdb_preamble: bool
    aof_timestamp_enabled: bool
    aof_disable_auto_gc: bool
    rdb_key_save_delay: int
    key_load_delay: int
    loading_process_events_interval_bytes: int
    masterauth: str
    masteruser: str
    replica_serve_stale_data: bool
    replica_read_only: bool
    replica_priority: int
    replica_announce_ip: str
    replica_announce_port: int
    replica_announced: bool
    replica_ignore_maxmemory: bool
    replica_ignore_disk_write_errors: bool
    replica_lazy_flush: bool
    repl_diskless_sync: bool
    repl_diskless_sync_delay: int
    repl_diskless_sync_max_replicas: int
    repl_diskless_load: str
    repl_disable_tcp_nodelay: bool
    repl_backlog_size: int
    repl_backlog_ttl: int
    repl_ping_replica_period: int
    repl_timeout: int
    min_replicas_to_write: int
    min_replicas_max_lag: int
    propagation_error_behavior: str
    slowlog_log_slower_than: int
    slowlog_max_len: int
    latency_monitor_threshold: int
    latency_tracking: bool
    latency_tracking_info_percentiles: tuple[float, ...]
    notify_keyspace_events: str
    databases: int
    hz: int
    dynamic_hz: bool
    acllog_max_len: int
    always_show_logo: bool
    set_proc_title: bool
    proc_title_template: str
    io_threads: int


class OwnSettings(TypedSettings):
    """The values of `miniredis.sentinel.options.OWN_OPTIONS`."""

    resolve_hostnames: bool
    announce_hostnames: bool
    announce_ip: str
    announce_port: int
    sentinel_user: str
    sentinel_pass: str
    loglevel: str
    deny_scripts_reconfig: bool


class GroupSettings(TypedSettings):
    """The values of `miniredis.sentinel.options.GROUP_OPTIONS`."""

    quorum: int
    down_after_milliseconds: int
    failover_timeout: int
    parallel_syncs: int
    auth_user: str
    auth_pass: str
    master_reboot_down_after_period: int
    notification_script: str
    client_reconfig_script: str
