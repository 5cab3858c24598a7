"""The table of redis.conf directives."""

from pathlib import Path

import pytest

from miniredis.settings.options import OPTIONS
from serving.config import SettingError
from serving.readers import read_redis_conf

ROOT = Path(__file__).parents[3]

DEBIAN = """
# As Debian's redis-server package writes it, without the comments.
bind 127.0.0.1 -::1
protected-mode yes
port 6379
tcp-backlog 511
timeout 0
tcp-keepalive 300
daemonize yes
pidfile /run/redis/redis-server.pid
loglevel notice
logfile /var/log/redis/redis-server.log
databases 16
always-show-logo no
set-proc-title yes
proc-title-template "{title} {listen-addr} {server-mode}"
stop-writes-on-bgsave-error yes
rdbcompression yes
rdbchecksum yes
dbfilename dump.rdb
rdb-del-sync-files no
dir /var/lib/redis
replica-serve-stale-data yes
repl-diskless-load disabled
acllog-max-len 128
lazyfree-lazy-eviction no
oom-score-adj no
oom-score-adj-values 0 200 800
appendonly no
appendfilename "appendonly.aof"
appenddirname "appendonlydir"
appendfsync everysec
auto-aof-rewrite-min-size 64mb
slowlog-log-slower-than 10000
notify-keyspace-events ""
list-max-listpack-size -2
client-output-buffer-limit normal 0 0 0
client-output-buffer-limit replica 256mb 64mb 60
client-output-buffer-limit pubsub 32mb 8mb 60
hz 10
dynamic-hz yes
jemalloc-bg-thread yes
"""


SHIPPED = {
    "2.6": """
        daemonize no;  pidfile /var/run/redis.pid;  port 6379;  timeout 0;  tcp-keepalive 0;  loglevel notice
        logfile stdout;  databases 16;  save 900 1;  save 300 10;  save 60 10000;  stop-writes-on-bgsave-error yes
        rdbcompression yes;  rdbchecksum yes;  dbfilename dump.rdb;  dir ./;  slave-serve-stale-data yes
        slave-read-only yes;  repl-disable-tcp-nodelay no;  slave-priority 100;  appendonly no;  appendfsync everysec
        no-appendfsync-on-rewrite no;  auto-aof-rewrite-percentage 100;  auto-aof-rewrite-min-size 64mb
        lua-time-limit 5000;  slowlog-log-slower-than 10000;  slowlog-max-len 128;  hash-max-ziplist-entries 512
        hash-max-ziplist-value 64;  list-max-ziplist-entries 512;  list-max-ziplist-value 64;  set-max-intset-entries 512
        zset-max-ziplist-entries 128;  zset-max-ziplist-value 64;  activerehashing yes;  hz 10
        client-output-buffer-limit normal 0 0 0;  client-output-buffer-limit slave 256mb 64mb 60
        client-output-buffer-limit pubsub 32mb 8mb 60;  aof-rewrite-incremental-fsync yes""",
    "2.8": """
        tcp-backlog 511;  logfile "";  appendfilename "appendonly.aof";  latency-monitor-threshold 0
        notify-keyspace-events "";  hll-sparse-max-bytes 3000;  aof-load-truncated yes;  repl-diskless-sync no
        repl-diskless-sync-delay 5;  watchdog-period 0""",
    "3.2": """
        bind 127.0.0.1;  protected-mode yes;  supervised no;  list-max-ziplist-size -2;  list-compress-depth 0
        tcp-keepalive 300""",
    "4.0": """
        always-show-logo yes;  lazyfree-lazy-eviction no;  lazyfree-lazy-expire no;  lazyfree-lazy-server-del no
        slave-lazy-flush no;  aof-use-rdb-preamble no;  lua-replicate-commands yes""",
    "5.0": """
        replica-serve-stale-data yes;  replica-read-only yes;  replica-priority 100;  replica-lazy-flush no
        client-output-buffer-limit replica 256mb 64mb 60;  aof-use-rdb-preamble yes;  stream-node-max-bytes 4096
        stream-node-max-entries 100;  dynamic-hz yes;  rdb-save-incremental-fsync yes""",
    "6.0": """
        rdb-del-sync-files no;  repl-diskless-load disabled;  acllog-max-len 128;  lazyfree-lazy-user-del no
        oom-score-adj no;  oom-score-adj-values 0 200 800;  jemalloc-bg-thread yes""",
    "6.2": """
        bind 127.0.0.1 -::1;  always-show-logo no;  set-proc-title yes;  lazyfree-lazy-user-flush no;  disable-thp yes
        proc-title-template "{title} {listen-addr} {server-mode}"; """,
    "7.0": """
        repl-diskless-sync yes;  repl-diskless-sync-max-replicas 0;  appenddirname "appendonlydir"
        hash-max-listpack-entries 512;  hash-max-listpack-value 64;  list-max-listpack-size -2
        zset-max-listpack-entries 128;  zset-max-listpack-value 64;  aof-timestamp-enabled no""",
    "7.2": "set-max-listpack-entries 128;  set-max-listpack-value 64",
}
"""Version of Redis -> the directives that its redis.conf brought, with the values it ships."""


def load(text):
    return OPTIONS.load(read_redis_conf(text))


@pytest.mark.parametrize("version", SHIPPED)
def test_the_file_shipped_with_every_redis_starts_this_server(version):
    """Each file holds the directives of its own version and of all earlier ones."""
    until = list(SHIPPED).index(version) + 1
    lines = [line.strip() for text in list(SHIPPED.values())[:until] for line in text.replace(";", "\n").splitlines()]
    settings = load("\n".join(lines))
    changed = {"always-show-logo", "aof-use-rdb-preamble", "repl-diskless-sync"}  # their defaults have changed since
    assert set(settings.without_effect) <= changed
    assert (settings.port, settings.list_max_listpack_size, settings.maxmemory) == (6379, -2, 0)


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("maxmemory-clients 5%", "client-output-buffer-limit"),
        ("loadmodule /usr/lib/redis/modules/rejson.so", "modules cannot be loaded here"),
        ("tls-ciphersuites TLS_CHACHA20_POLY1305_SHA256", "tls-protocols"),
        ("socket-mark-id 7", "filter by port or address"),
        ("aof-disable-auto-gc yes", "copy them before"),
    ],
)
def test_what_protects_and_is_not_here_refuses_the_start_and_says_what_to_do(line, advice):
    with pytest.raises(SettingError) as refused:
        load(f"port 1\n{line}")
    assert refused.value.where == "redis.conf, line 2" and advice in refused.value.reason


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("replicaof host", "wrong number"),
        ("replicaof host port", "Invalid master port"),
        ('replicaof "a\\nb" 1', "Invalid host"),
        ("dial host:1", "HOST:PORT=HOST:PORT"),
        ("dial host:1=relay:70000", "HOST:PORT=HOST:PORT"),
    ],
)
def test_a_wrong_address_refuses_the_start(line, reason):
    with pytest.raises(SettingError, match=reason):
        load(line)


def test_the_reference_names_every_option_that_may_refuse_the_start():
    page = (ROOT / "docs/miniredis.md").read_text()
    assert [option.name for option in OPTIONS.options if option.lacking and f"`{option.name}" not in page] == []


@pytest.mark.parametrize(
    "line",
    ['aclfile ""', "replicaof no one", "slaveof NO ONE", "cluster-enabled no", "min-replicas-to-write 0",
     "masterauth secret", "enable-module-command yes", "tls-replication yes"],
)  # fmt: skip
def test_what_protects_nothing_here_starts(line):
    load(line)


def test_renamed_commands_are_pairs_and_a_command_that_is_not_there_is_named_with_its_line():
    assert load('rename-command FLUSHALL ""\nrename-command Config hidden').rename_command == (
        ("FLUSHALL", ""),
        ("Config", "hidden"),
    )
    with pytest.raises(SettingError) as refused:
        load('rename-command GET ""\nrename-command GET fetch')
    assert str(refused.value) == "redis.conf, line 2: 'rename-command GET fetch': No such command in rename-command"


def test_a_distribution_file_loads_and_tells_what_changes_nothing():
    settings = load(DEBIAN)
    assert (settings.port, settings.bind, settings.appendfsync) == (6379, ("127.0.0.1", "-::1"), "everysec")
    assert "daemonize" in settings.without_effect and "port" not in settings.without_effect


def test_every_default_is_what_config_get_shows_read_again():
    settings = OPTIONS.load()
    for option in OPTIONS.options:
        text = option.kind.text(option.default)
        assert option.parse([text]) == option.default, option.name
        assert getattr(settings, option.attribute) == option.default


def test_every_option_says_what_it_means():
    assert [option.name for option in OPTIONS.options if not option.doc] == []


def test_classes_of_clients_keep_their_limits_unless_named():
    settings = load("client-output-buffer-limit replica 1mb 0 0\nclient-output-buffer-limit pubsub 2mb 1mb 30")
    assert settings.text("client-output-buffer-limit") == "normal 0 0 0 slave 1048576 0 0 pubsub 2097152 1048576 30"


def test_save_lines_add_up_and_an_empty_one_takes_them_away():
    assert load("save 60 1\nsave 30 2").text("save") == "60 1 30 2"
    assert load('save 60 1\nsave ""').text("save") == ""


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("save 60", "Invalid save parameters"),
        ("save 0 1", "Invalid save parameters"),
        ("client-output-buffer-limit foo 0 0 0", "Invalid client class specified in buffer limit configuration."),
        ("client-output-buffer-limit normal 0 0", "Wrong number of arguments in buffer limit configuration."),
        ("notify-keyspace-events Kq", "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."),
        ("oom-score-adj-values 0 1", "wrong number of arguments"),
        ("latency-tracking-info-percentiles x", "Invalid latency-tracking-info-percentiles parameters"),
        ("dbfilename a/b", "dbfilename can't be a path, just a filename"),
        ("appenddirname a/b", "appenddirname can't be a path, just a dirname"),
        ("port 65536", "argument must be between 0 and 65535 inclusive"),
        ("proc-title-template {foo}", "template format is invalid or contains unknown variables"),
        ("shutdown-on-sigterm save nosave", "shutdown options SAVE and NOSAVE can't be used simultaneously"),
        ("nosuch 1", "Bad directive or wrong number of arguments"),
    ],
)
def test_what_cannot_be_is_refused_with_its_line_and_reason(line, reason):
    with pytest.raises(SettingError) as caught:
        load(f"# first\n{line}")
    assert (caught.value.where, caught.value.reason) == ("redis.conf, line 2", reason)


def test_events_come_back_in_the_order_redis_prints_them():
    assert load("notify-keyspace-events EKx").text("notify-keyspace-events") == "xKE"
    assert load("notify-keyspace-events KEA").text("notify-keyspace-events") == "AKE"


def test_active_defragmentation_is_accepted_and_named_as_without_effect():
    assert OPTIONS.load(read_redis_conf("activedefrag yes")).without_effect == ["activedefrag"]
