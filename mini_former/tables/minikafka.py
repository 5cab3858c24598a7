"""The former names in minikafka.  __init__.py explains the three tables."""

MOVED: dict[str, str] = {
    "minikafka.addresses": "minikafka.settings.addresses",
    "minikafka.broker_links": "minikafka.network.broker_links",
    "minikafka.broker_options": "minikafka.settings.broker_options",
    "minikafka.connection_limit": "minikafka.network.connection_limit",
    "minikafka.controller_channel": "minikafka.network.controller_channel",
    "minikafka.controller_door": "minikafka.network.controller_port",
    "minikafka.coordination": "minikafka.groups.service",
    "minikafka.directory_reports": "minikafka.cluster.directory_reports",
    "minikafka.effective": "minikafka.settings.effective",
    "minikafka.feature_options": "minikafka.settings.feature_options",
    "minikafka.group_options": "minikafka.settings.group_options",
    "minikafka.handlers.nothing_there": "minikafka.handlers.acls_and_quotas",
    "minikafka.handlers.quick_produce": "minikafka.fast",
    "minikafka.java_values": "minikafka.settings.java_values",
    "minikafka.kinds": "minikafka.settings.kinds",
    "minikafka.lifecycle": "minikafka.cluster.lifecycle",
    "minikafka.log_settings": "minikafka.settings.log_settings",
    "minikafka.metadata_follower": "minikafka.cluster.metadata_follower",
    "minikafka.network.controller_door": "minikafka.network.controller_port",
    "minikafka.options": "minikafka.settings.options",
    "minikafka.peer_link": "minikafka.network.peer_link",
    "minikafka.registration": "minikafka.cluster.registration",
    "minikafka.request_memory": "minikafka.network.request_memory",
    "minikafka.request_order": "minikafka.network.request_order",
    "minikafka.security.founding": "minikafka.security.initial_users",
    "minikafka.security_options": "minikafka.settings.security_options",
    "minikafka.setting_rules": "minikafka.settings.setting_rules",
    "minikafka.silent_options": "minikafka.settings.silent_options",
    "minikafka.topic_options": "minikafka.settings.topic_options",
}

SPLIT: dict[str, tuple[str, ...]] = {}

NAMES: dict[str, dict[str, str]] = {
    "minikafka.client.assignors": {
        "minikafka.client.assignors": (
            "Place=TopicPartition Shares=Assignments share_by_range=assign_range share_by_turns=assign_round_robin"
        )
    },
    "minikafka.client.cluster": {"minikafka.client.cluster": "Partition=PartitionInfo"},
    "minikafka.client.offsets": {"minikafka.client.offsets": "Place=TopicPartition"},
    "minikafka.client.producer": {"minikafka.client.producer": "Place=TopicPartition"},
    "minikafka.cluster.registration": {"mini_infra.former.kafka_names": "PLAINTEXT"},
    "minikafka.controller.image": {"minikafka.controller.image": "Partition=PartitionRegistration"},
    "minikafka.controller.quorum": {"mini_infra.former.kafka_names": "SNAPSHOT_ENTRIES"},
    "minikafka.groups.consumer_protocol.topic_patterns": {"mini_infra.former.kafka_names": "LOOKAROUND WIDE_ESCAPE"},
    "minikafka.groups.offsets": {
        "minikafka.groups.offset_store": "SLICE Deletion",
        "minikafka.groups.pending_offsets": "Place=TopicPartition",
    },
    "minikafka.groups.pending_offsets": {"minikafka.groups.pending_offsets": "Place=TopicPartition"},
    "minikafka.groups.service": {"minikafka.coordinator_log": "ALL_REPLICAS LOAD_BYTES"},
    "minikafka.network.controller_port": {"minikafka.network.controller_port": "ControllerDoor=ProtocolDetector"},
    "minikafka.network.peer_link": {"mini_infra.former.kafka_names": "ResolvingDialler"},
    "minikafka.groups.writes": {"minikafka.groups.writes": "Settled=OnOutcome"},
    "minikafka.handlers.fetch": {"minikafka.handlers.fetch": "tell_leader=add_current_leader"},
    "minikafka.handlers.acls_and_quotas": {
        "minikafka.handlers.logins": "describe_user_scram_credentials",
        "minikafka.handlers.reassignments": "list_partition_reassignments",
    },
    "minikafka.handlers.produce": {
        "minikafka.handlers.produce_request": "ALL=ACKS_ALL LEADER=ACKS_LEADER NONE=ACKS_NONE WITH_TOPIC_IDS",
        "minikafka.handlers.refused_batches": (
            "BEFORE_THE_FORM SENT_AGAIN expect_again failed first_reason tell_leaders=add_current_leaders"
        ),
        "minikafka.handlers.transactional_batches": "ABORTABLE_SINCE ADDS_PARTITIONS_SINCE transactional_batches",
    },
    "minikafka.handlers.producer_ids": {"minikafka.cluster.producer_ids": "ANSWER_S FETCH_AHEAD ProducerIds"},
    "minikafka.log.damaged_logs": {"minikafka.log.data_folders": "DamagedLogs=DataFolders"},
    "minikafka.log.data_folders": {
        "mini_infra.former.kafka_names": "DELETE_SUFFIX DataFolder",
        "minikafka.log.flushing": "CLOSERS",
        "minikafka.log.folder_identity": "FolderError METADATA_FOLDER",
        "minikafka.log.folder_names": "partition_of",
    },
    "minikafka.log.flushing": {"minikafka.log.data_folders": "LogFlushing=DataFolders"},
    "minikafka.log.full_disk": {"minikafka.log.data_folders": "FullDisks=DataFolders"},
    "minikafka.log.leftovers": {"minikafka.log.leftovers": "settle_leftovers=clean_up_leftovers"},
    "minikafka.log.loading": {
        "minikafka.log.damaged_logs": "Damage",
        "minikafka.log.data_folders": "LoadedFolders=DataFolders",
    },
    "minikafka.log.partition_log": {"minikafka.log.validation": "CODECS NO_BATCH RecordsRefused"},
    "minikafka.log.recovery": {"mini_infra.former.kafka_names": "LEFTOVERS"},
    "minikafka.log.removing": {"minikafka.log.data_folders": "LogRemoval=DataFolders"},
    "minikafka.node": {"minikafka.cluster.handover": "CONTROLLED_SHUTDOWN_S"},
    "minikafka.replication.reading": {"minikafka.replication.reading": "where_logs_part=find_divergence"},
    "minikafka.security.initial_users": {"minikafka.security.initial_users": "founding_users=parse_initial_users"},
    "minikafka.security.sockets": {"minikafka.security.sockets": "Door=Authenticator"},
    "minikafka.server": {
        "minikafka.network.client_connection": (
            "CONTEXTS_MAX EARLIER_FIRST IN_ORDER QUEUED_BYTES_MAX RequestContext SMALLEST_HEADER VERIFYING "
            "WAITING_BYTES_MAX WAITING_MAX WITH_SECRETS logger"
        ),
        "minikafka.network.connection_limit": "NO_PLACE Places",
    },
    "minikafka.settings.image_variables": {"minikafka.settings.bitnami": "BITNAMI_LOGINS bitnami_logins"},
    "minikafka.settings.security_options": {"mini_infra.former.kafka_names": "NO_ENCRYPTION"},
    "minikafka.settings.silent_options": {
        "mini_infra.former.kafka_names": "LISTENERS_NAMED_SO",
        "minikafka.settings.security_options": "PROTOCOLS",
    },
    "minikafka.settings.topic_options": {"minikafka.settings.java_values": "BITS DECIMAL NUMBER"},
}
