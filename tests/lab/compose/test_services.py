"""What becomes of each image, variable and command.  Nothing is started here, so the ports are only numbers."""

import pytest

from lab.compose.images import image_named

AUTHORIZER = "KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer"


@pytest.mark.parametrize(
    ("image", "kind"),
    [
        ("redis:7-alpine@sha256:00", "redis"),
        ("localhost:5000/redis", "redis"),
        ("public.ecr.aws/docker/library/rabbitmq:4", "rabbit"),
        ("docker.io/bitnamilegacy/redis-sentinel", "sentinel"),
        ("valkey/valkey", "redis"),
        ("arm64v8/redis", "redis"),
        ("mirror.example/dockerhub/redis:7", "redis"),
        ("confluentinc/cp-kafka:7.6.0", "kafka"),
    ],
)
def test_an_image_is_known_under_any_registry_and_tag(image, kind):
    assert image_named(image).kind == kind


@pytest.mark.parametrize(
    ("image", "lines"),
    [
        ("redis:6.2", ["redis-version 7.2"]),
        ("redis:7.2.4", ["redis-version 7.2"]),
        ("redis:7-alpine", ["redis-version 7.4"]),
        ("valkey/valkey:9", ["redis-version 7.2"]),
        ("redis:8", None),
        ("redis:alpine", None),
    ],
)
def test_the_tag_chooses_the_version_that_redis_reports(translate, image, lines):
    assert translate(f"  cache: {{image: '{image}'}}").document["cache"].get("lines") == lines


def test_all_that_is_not_started_or_not_honoured_is_named(translate):
    assert translate("""
      cache: {image: redis, mem_limit: 1g, ports: ["7001:8001"], volumes: ["data:/data"], command: --unixsocket /s}
      fill: {image: redis, command: redis-cli -h cache set a b}
      zk: {image: confluentinc/cp-zookeeper}
      db: {image: postgres}
      ui: {image: provectuslabs/kafka-ui}
    """).notes == [
        "fill: is not started, because no command of the file is run",
        "zk: is dropped, because our Kafka needs no ZooKeeper",
        "cache: without effect here: mem_limit, port 7001, unixsocket, the volume /data",
        "Not started, left to Docker: db, ui",
    ]


@pytest.mark.parametrize(
    ("service", "reason"),
    [
        ("image: redis/redis-stack", "cannot stand in for the image redis/redis-stack"),
        ("build: .", "cannot stand in for an image that is built"),
        ("image: grokzen/redis-cluster, environment: [MASTERS=many]", "MASTERS is not a number"),
        ("image: grokzen/redis-cluster, environment: [MASTERS=0]", "1 to 30 servers"),
        ("image: grokzen/redis-cluster, command: own.sh", "no command of the file is run"),
        ("image: redis, command: --loadmodule /m.so", "loadmodule"),
        ("image: redis, command: --port 0 --tls-port 6379 --cluster-enabled yes", "no port without TLS"),
        ("image: redis, command: --replicaof db.example 6379", "its peer db.example:6379 is no service of the file"),
        ("image: redis, command: --replicaof localhost 6379", "is no port of a service that is started"),
        ("image: redis, command: --replicaof cache 1", "is no port of a service that is started"),
        ("image: redis, command: /etc/redis.conf", "/etc/redis.conf is not mounted"),
        ("image: redis, command: [sh, -c, 'touch ran; redis-server']", "no command of the file is run"),
        ("image: redis, command: [sh, -c, 'redis-server --requirepass \"$$(id)\"']", "no command of the file is run"),
        ("image: redis, ports: ['7001:6379']", "cache publishes port 7001 too"),
        ("image: bitnami/redis-sentinel, environment: [REDIS_SENTINEL_TLS_ENABLED=yes]", "asks for a protection"),
        ("image: rabbitmq, environment: [RABBITMQ_SSL_CERTFILE=/c]", "RABBITMQ_SSL_CERTFILE"),
        ("image: rabbitmq, volumes: [./terms:/etc/rabbitmq/advanced.config]", "Erlang's own format"),
        ("image: rabbitmq, command: [sh, -c, 'rabbitmq-server & rabbitmqctl add_user a b']", "may protect the server"),
        ("image: bitnami/rabbitmq, environment: [RABBITMQ_CLUSTER_NODE_NAME=r@a]", "a cluster is not formed"),
        (f"image: apache/kafka, environment: {{{AUTHORIZER}}}", "checks no rights"),
        ("image: bitnami/kafka, environment: [KAFKA_TLS_TYPE=JKS]", "KAFKA_TLS_TYPE"),
        ("image: apache/kafka, environment: [KAFKA_CONTROLLER_QUORUM_VOTERS=1@far:9093]", "far:9093 is no service"),
        ("image: apache/kafka, environment: [KAFKA_ZOOKEEPER_CONNECT=far:2181]", "far:2181 is no service"),
    ],
)
def test_a_broker_that_cannot_be_honoured_fails_the_run_unless_it_is_left_out(translate, refusal, service, reason):
    services = f"  cache: {{image: redis, ports: ['7001:6379']}}\n  it: {{{service}}}"
    text = refusal(services, {"Dockerfile": "FROM rabbitmq:4", "terms": "[{rabbit, []}]."})
    assert reason in text and text.startswith("it: ") and text.endswith("add: --without it")
    assert list(translate(services, without=["it"]).document) == ["cache"]


@pytest.mark.parametrize(
    "command",
    [
        "redis-server --requirepass 'a b'",
        "[--requirepass, a b]",
        """[sh, -c, 'exec /usr/local/bin/redis-server $$NOTHING --requirepass "$$WORD"']""",
    ],
)
def test_a_command_of_redis_is_read_in_each_form(translate, command):
    found = translate(f"  cache:\n    image: redis\n    environment: [WORD=a b]\n    command: {command}")
    assert found.document["cache"]["lines"] == ['requirepass "a b"']


def test_mounted_files_are_read_and_their_peers_and_paths_rewritten(translate, tmp_path):
    services = """
      master: {image: redis, container_name: boss, command: /c/redis.conf, volumes: [./c:/c], ports: ["7001:7000"]}
      replica: {image: redis, command: --replicaof "host.docker.internal 7001"}
      watcher: {image: redis, command: redis-server /s.conf --sentinel, configs: [{source: s, target: /s.conf}]}
configs: {s: {content: sentinel monitor m boss 7000 1}}
    """
    files = {"c/redis.conf": "port 7000\ndir /c\ninclude /c/more.conf", "c/more.conf": "aclfile /c/acl", "c/acl": ""}
    assert translate(services, files).document == {
        "master": {"kind": "redis", "port": 7001, "lines": [f"aclfile {tmp_path}/c/acl"]},
        "replica": {"kind": "redis", "port": 0, "lines": ["replicaof 127.0.0.1 {master.port}"]},
        "watcher": {"kind": "sentinel", "port": 0, "lines": ["sentinel monitor m 127.0.0.1 {master.port} 1"]},
    }


def test_bitnamis_variables_become_directives(translate):
    services = """
      a: {image: bitnami/redis, secrets: [pw],
          environment: [REDIS_PASSWORD_FILE=/run/secrets/pw, REDIS_DISABLE_COMMANDS=KEYS]}
      b: {image: bitnami/valkey, env_file: b.env, command: /run.sh --maxclients 9}
secrets: {pw: {file: pw}}
    """
    a, b = translate(
        services, {"pw": "w\n", "b.env": "VALKEY_REPLICATION_MODE=replica\nVALKEY_PRIMARY_HOST=a"}
    ).document.values()
    assert a["lines"] == ['rename-command KEYS ""', "requirepass w", "appendonly yes"]
    assert b["lines"] == ["redis-version 7.2", "replicaof 127.0.0.1 {a.port}", "appendonly yes", "maxclients 9"]


def test_rabbitmq_takes_its_mounted_settings_and_definitions(translate, tmp_path):
    services = """
      mq:
        image: rabbitmq:3-management
        ports: ["7001:5673", "7002:15672"]
        environment: {RABBITMQ_DEFAULT_USER: ann}
        volumes: [./mq.conf:/etc/rabbitmq/conf.d/20.conf:ro, {type: bind, source: d.json, target: /d.json}]
      other: {image: bitnami/rabbitmq:3.13, environment: [RABBITMQ_PASSWORD=w]}
    """
    files = {
        "mq.conf": "listeners.tcp.a = 5673\nmanagement.load_definitions = /d.json\nlog.file = /d.json",
        "d.json": "{}",
    }
    mq, other = translate(services, files).document.values()
    settings = {"load_definitions": f"{tmp_path}/d.json", "default_user": "ann"}
    assert mq == {"kind": "rabbit", "port": 7001, "management_port": 7002, "prometheus_port": 0, "settings": settings}
    assert other["settings"] == {"default_user": "user", "default_pass": "w", "default_vhost": "/"}


@pytest.mark.parametrize(
    ("image", "version", "denied"),
    [
        ("rabbitmq:3.13.7-alpine", None, False),
        ("rabbitmq:4.0", "4.2", False),
        ("localhost:5000/rabbitmq:4.2.5-management@sha256:0123", "4.2", False),
        ("rabbitmq:4.3", "4.3", True),
        ("rabbitmq:4.3.6-alpine", "4.3", True),
        ("rabbitmq:4.4", "4.4", True),
        ("rabbitmq:4.10", "4.4", True),
        ("rabbitmq:4-management", "4.4", True),
        ("rabbitmq:management", "4.4", True),
        ("localhost:3000/rabbitmq", "4.4", True),
    ],
)
def test_the_tag_of_rabbitmqs_image_chooses_the_version(translate, image, version, denied):
    found = translate(f"      mq: {{image: '{image}'}}")
    settings = found.document["mq"].get("settings", {})
    assert settings == ({"rabbitmq_version": version} if version else {})
    assert any("denies transient_nonexcl_queues" in note for note in found.notes) == denied


def test_a_mounted_file_wins_over_the_tag(translate):
    services = "      mq: {image: rabbitmq, volumes: [./mq.conf:/etc/rabbitmq/rabbitmq.conf]}"
    found = translate(services, {"mq.conf": "deprecated_features.permit.global_qos = true"})
    assert found.document["mq"]["settings"]["deprecated_features.permit.global_qos"] == "true"


def test_kafkas_listeners_move_to_the_loopback_and_its_script_is_not_run(translate):
    found = translate(f"""
      log:
        image: confluentinc/cp-kafka
        ports: ["7001:9092"]
        command: sh -c 'touch ran && /etc/confluent/docker/run'
        environment:
          KAFKA_PROCESS_ROLES: broker,controller
          KAFKA_LISTENERS: PLAINTEXT://log:29092, CONTROLLER://log:29093, HOST://0.0.0.0:9092
          KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://log:29092,HOST://localhost:7001
          KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
          KAFKA_CONTROLLER_QUORUM_VOTERS: 1@log:29093
          KAFKA_HEAP_OPTS: -Xmx1G
          KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: true
          {AUTHORIZER}
    """)
    settings = found.document["log"].pop("settings")
    assert found.document == {"log": {"kind": "kafka", "port": 7001, "plaintext_port": 0, "controller_port": 0}}
    assert settings["advertised.listeners"] == "PLAINTEXT://127.0.0.1:{log.plaintext_port},HOST://localhost:{log.port}"
    assert settings["controller.quorum.voters"] == "1@127.0.0.1:{log.controller_port}"
    assert "authorizer.class.name" not in settings
    assert found.notes == [
        "log: its command is not run; the server starts from its variables and files",
        "log: No ACL can be created here, so the authorizer allows everything to everyone",
        "log: without effect here: KAFKA_HEAP_OPTS, allow.everyone.if.no.acl.found",
    ]


START = "kafka-storage format -t ID -c /k/server.properties && kafka-server-start /k/server.properties"
SCRIPTS = {"in the command": f'sh -c "{START}"', "mounted": "sh /k/start.sh"}
PROPERTIES = """
    process.roles=broker,controller
    controller.quorum.voters=1@localhost:9093
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093
    listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL
    auto.create.topics.enable=false
"""
NOT_RUN = "log: its command is not run; the server starts from its variables and files"


def scripted(command, *more_lines):
    """Return the services and the files of a broker whose script names PROPERTIES.  Later lines win."""
    service = f"  log: {{image: confluentinc/cp-kafka, volumes: [./k:/k], command: '{command}'}}"
    return service, {"k/start.sh": START, "k/server.properties": PROPERTIES + "\n".join(more_lines)}


@pytest.mark.parametrize("command", SCRIPTS.values(), ids=SCRIPTS)
def test_the_file_with_which_a_script_starts_kafka_is_read(translate, command):
    found = translate(*scripted(command))
    assert found.document["log"]["settings"]["auto.create.topics.enable"] == "false"
    assert found.notes == [NOT_RUN]


@pytest.mark.parametrize("command", SCRIPTS.values(), ids=SCRIPTS)
@pytest.mark.parametrize(
    "lines",
    [
        ["node.id=@ID@", "authorizer.class.name="],
        ["advertised.listeners=PLAINTEXT://HOST:PORT"],
        ["controller.quorum.voters=VOTERS"],
    ],
)
def test_a_broker_starts_without_the_file_of_its_script_if_that_is_refused(translate, command, lines):
    found = translate(*scripted(command, *lines))
    assert found.document == translate("  log: {image: confluentinc/cp-kafka}").document
    assert found.notes[0].startswith("log: it starts without /k/server.properties, which mini cannot use: ")
    assert found.notes[1:] == [NOT_RUN]


def test_a_file_for_zookeeper_is_read_only_if_that_is_a_service(translate):
    service, files = scripted(SCRIPTS["mounted"])
    files["k/server.properties"] = "broker.id=0\nzookeeper.connect=zk:2181\nnum.partitions=3"
    assert translate(service, files).notes[0].endswith("cannot use: its peer zk:2181 is no service of the file")

    found = translate(f"{service}\n  zk: {{image: zookeeper}}", files)
    assert found.document["log"]["settings"]["num.partitions"] == "3"


@pytest.mark.parametrize(
    ("lines", "named"),
    [
        (["authorizer.class.name=kafka.security.authorizer.AclAuthorizer"], "authorizer.class.name"),
        (["node.id=@ID@", "max.connections.per.ip=@LIMIT@"], "max.connections.per.ip"),
        (["listener.name.plaintext.max.connections=5"], "max.connections"),
        (["listeners=SASL_SSL://HOST:PORT"], "where listeners protects it"),
        (["node.id=@ID@", "listener.security.protocol.map=PLAINTEXT:SSL"], "listener.security.protocol.map"),
        (["listeners=@LISTENERS@", "sasl.enabled.mechanisms=PLAIN"], "sasl.enabled.mechanisms"),
    ],
)
def test_a_refused_file_that_asks_for_a_protection_fails_the_run(refusal, lines, named):
    assert named in refusal(*scripted(SCRIPTS["mounted"], *lines))


def test_a_file_that_the_script_copies_is_not_read(translate):
    service, _ = scripted('sh -c "cp /k/server.properties /copy && kafka-server-start /copy"')
    found = translate(service, {"k/server.properties": "num.partitions=3"})
    assert "num.partitions" not in found.document["log"]["settings"]
    assert found.notes == [NOT_RUN]


def test_a_script_that_starts_two_servers_gets_neither_file(translate):
    service, files = scripted(
        'sh -c "kafka-server-start /k/other.properties & kafka-server-start /k/server.properties"'
    )
    found = translate(service, files | {"k/other.properties": "process.roles=controller"})
    assert found.notes[0].endswith("which mini cannot use: its script starts several servers")


def test_brokers_that_share_a_zookeeper_form_one_cluster(translate):
    found = translate("""
      zk: {image: zookeeper}
      a: {image: wurstmeister/kafka, environment: [KAFKA_ZOOKEEPER_CONNECT=zk:2181, "KAFKA_CREATE_TOPICS=t:3:2"]}
      b: {image: bitnami/kafka, environment: [KAFKA_CFG_ZOOKEEPER_CONNECT=zk:2181, KAFKA_BROKER_ID=2]}
      c: {image: bitnami/kafka, environment: [KAFKA_CFG_ZOOKEEPER_CONNECT=zk:2181/apart]}
    """).document
    both = "1001@127.0.0.1:{a.controller_port},2@127.0.0.1:{b.controller_port}"
    voters = [table["settings"]["controller.quorum.voters"] for table in found.values()]
    assert voters == [both, both, "1001@127.0.0.1:{c.controller_port}"]
    assert found["a"]["topics"] == {"t": {"partitions": 3, "replicas": 2}}


@pytest.mark.parametrize(
    ("service", "note"),
    [
        ("image: example/spring-kafka-consumer", "Not started, left to Docker: it"),
        ("image: own/thing, ports: [5672]", "it: may be a broker"),
        ("build: ., ports: [9092]", "it: may be a broker"),
        ("image: apache/kafka, command: tail -f /dev/null", "it: is not started"),
        ("image: apache/kafka, command: sh topics.sh, working_dir: /w, volumes: [.:/w]", "it: is not started"),
    ],
)
def test_a_service_that_is_no_known_broker_does_not_stop_the_run(translate, service, note):
    files = {"Dockerfile": "FROM python", "topics.sh": "kafka-topics.sh --create"}
    found = translate(f"  cache: {{image: redis}}\n  it: {{{service}}}", files)
    assert list(found.document) == ["cache"] and found.notes[0].startswith(note)


@pytest.mark.parametrize(
    ("service", "cause"),
    [
        ('image: redis, command: "--requirepass it\'s-secret"', "a quote is not closed"),
        ("image: redis, command: --requirepass a secret", "requirepass"),
        ("image: redis, command: --requirepass=secret", "--requirepass=..."),
        ("image: bitnami/redis, environment: [REDIS_EXTRA_FLAGS=--masterauth=secret=]", "--masterauth=..."),
        ("image: redis, command: redis-server requirepass=secret", "`--name value`"),
        ("image: redis, command: '--replicaof redis://:secret@a 1'", "not a URL"),
        ("image: redis, command: ['--requirepass \"secret']", "quotes"),
        ("image: redis, command: '--requirepass ${secret!'", "for a dollar sign"),
        ("image: redis, command: [--requirepass, *secret ]", "undefined alias"),
        ("image: redis, command: {a: secret}", "command: cannot read"),
        ("image: redis, command: /r.conf, volumes: [./r.conf:/r.conf]", "r.conf"),
        ("image: rabbitmq, environment: [{RABBITMQ_DEFAULT_PASS: secret}]", "write `- NAME=value`"),
    ],
)
def test_an_error_gives_its_cause_without_the_value(refusal, service, cause):
    text = refusal(f"  it: {{{service}}}", {"r.conf": 'requirepass "secret'})
    assert cause in text and "secret" not in text


def test_a_note_does_not_show_the_arguments_that_it_ignores(translate):
    found = translate("  mq: {image: 'rabbitmq:3', command: rabbitmq-server --pass=secret}")
    assert found.notes == ["mq: without effect here: the arguments of its command"]


def test_a_command_may_read_its_password_from_a_file(translate):
    services = """
      cache: {image: redis, secrets: [pw], command: [sh, -c, 'redis-server --requirepass "$$(cat /run/secrets/pw)"']}
secrets: {pw: {file: pw}}
    """
    assert translate(services, {"pw": "a $b;\n"}).document["cache"]["lines"] == ['requirepass "a $b;"']


def test_each_published_port_of_a_listener_is_kept(translate):
    services = """
      cache: {image: redis, ports: ["7001:6379", "7002:6379"]}
      mq: {image: "rabbitmq:3", ports: ["7003:5672", "7004:5673"], volumes: [./mq.conf:/etc/rabbitmq/rabbitmq.conf]}
    """
    found = translate(services, {"mq.conf": "listeners.tcp.1 = 5672\nlisteners.tcp.2 = 5673"})
    ports = [(table["port"], table["more_ports"]) for table in found.document.values()]
    assert (ports, found.notes) == ([(7001, {"port": [7002]}), (7004, {"port": [7003]})], [])


@pytest.mark.parametrize("inside", [9092, 29092])
def test_bitnamis_kafka_has_its_published_port_if_it_only_advertises_one(translate, inside):
    variable = "KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092"
    found = translate(f"  log: {{image: bitnami/kafka, ports: ['29092:{inside}'], environment: ['{variable}']}}")
    assert found.document["log"]["port"] == 29092


def test_an_old_kafka_beside_a_local_zookeeper_starts_without_a_topic_that_is_too_large(translate):
    found = translate("""
      zk: {image: zookeeper, network_mode: host}
      log: {image: wurstmeister/kafka, network_mode: host,
            environment: [KAFKA_ZOOKEEPER_CONNECT=localhost:2181, "KAFKA_CREATE_TOPICS=a:1:3,b:1:1"]}
    """)
    assert list(found.document["log"]["topics"]) == ["b"]
    assert "older than Kafka 4" in found.notes[1] and "the topic a is not created" in found.notes[2]
