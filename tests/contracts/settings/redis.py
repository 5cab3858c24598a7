"""The settings of miniredis: redis.conf, CONFIG SET, and the users."""

import redis

from mini_infra.testing import Redis
from miniredis.settings.options import OPTIONS
from tests.certificates import self_signed
from tests.contracts.settings.tables import Changed, Code, other_text, other_values

REPORTS = {
    "latency-tracking*": "these only say what INFO and LATENCY report",
    "replica-priority replica-announced": "Sentinel reads them in INFO",
}
SOURCE = Code(
    ("miniredis",),
    passive=("miniredis/commands/info.py", "miniredis/commands/latency.py"),
    elsewhere={"stream-node-max-bytes": "miniredis/values/streams.py"},
    not_read=REPORTS,
)
TABLES = {}
HARMLESS = {
    "cluster-announce-tls-port": "a node of a cluster refuses TLS",
    "replica-lazy-flush": "a replica always makes the most careful choice",
    "tls-session-*": "a resumed session was checked when it began, and a change of TLS ends all of them",
    "active-defrag-* list-max-ziplist-* maxmemory-eviction-tenacity": "these tune Redis's own code",
    "*-incremental-fsync": "the whole file is made durable before it is used",
    "sanitize-dump-payload": "every payload is checked",
    "max-new-*": "these tune Redis's own event loop, and limit no client",
    "aof-load-corrupt-tail-max-size": "a corrupt log is always refused",
    "hide-user-data-from-log": "Valkey ships it switched on; the reference says what a warning may still quote",
}
VALUES = {
    "oom-score-adj-values": "1 2 3",
    "cluster-announce-hostname": "other",
    "replicaof": "master 1",
    "dial": "master:1=relay:2",
}


class FromFile(Redis):
    """A server that has all its settings in its file, since arguments would override what it saves."""

    def _arguments(self):
        path = self.folder / "redis.conf"
        if not path.exists():
            lines = {"drain-seconds": 0, **self._defaults(), "enable-protected-configs": "yes", **self.settings}
            path.write_text("".join(f'{name} "{value}"\n' for name, value in lines.items()))
        return [str(path)]


class WithAclFile(FromFile):
    def _defaults(self):
        (self.folder / "users.acl").touch()
        return {**super()._defaults(), "aclfile": self.folder / "users.acl"}


# CONFIG SET and CONFIG REWRITE

PASSWORD = 'a "pass" word\n#\\ é'
MUTABLE = [each for each in OPTIONS.options if each.mutable and not (each.hidden or each.lacking)]


def call(server, *words):
    """Run one command, at the port and with the password that the server has now."""
    moved = "moved" in server._reserved
    port, password = (server._port("moved"), PASSWORD) if moved else (server.port, None)
    with redis.Redis(server.host, port, password=password, protocol=2) as client:
        return client.execute_command(*words)


def set_every_option(server):
    certificate, folder = str(self_signed(server.folder, "redis.test")), server.folder / "another folder"
    folder.mkdir()
    values = {
        **VALUES,
        **dict.fromkeys(["tls-cert-file", "tls-key-file", "tls-ca-cert-file"], certificate),
        **{"tls-ca-cert-dir": str(folder), "tls-protocols": "TLSv1.2 TLSv1.3", "tls-ciphers": "HIGH"},
        **{"bind": "127.0.0.1 -::1", "tls-port": str(server._port("tls")), "dir": str(folder), "timeout": "600"},
        **{"save": "100 1 200 2", "client-output-buffer-limit": "pubsub 1mb 1kb 3", "notify-keyspace-events": "KEg"},
        **{"requirepass": PASSWORD, "loglevel": "verbose", "maxmemory": "1gb", "maxclients": "100"},
    }
    skipped = {"port", "tls-dh-params-file"}  # the port comes last, and the parameters take long to make
    skipped.add("rewrite-skips")  # CONFIG REWRITE never saves it
    values = other_values(OPTIONS, [each for each in MUTABLE if each.name not in skipped], values)
    values |= {"appendonly": "no", "bind": "127.0.0.1"}
    with redis.Redis(server.host, server.port, protocol=2) as client:
        values["port"] = server._port("moved")
        client.execute_command("CONFIG", "SET", *(word for pair in values.items() for word in pair))


def refusals(server):
    """Ask for each missing protection, and yield whether it is refused."""
    for option in OPTIONS.options:
        if option.lacking:
            try:
                yield option.name, not call(server, "CONFIG", "SET", option.name, other_text(option, VALUES))
            except redis.ResponseError:
                yield option.name, True


def every_option(server):
    return call(server, "CONFIG", "GET", *(option.name for option in MUTABLE))


# Users

USERS = {
    "ann": "on >one >two %R~read:* %W~write:* ~both:* &news.* +@read -keys +config|get (+set ~own:* &own)",
    "bob": "off nopass allkeys allchannels +@all -@dangerous +select|0",
    "eve": "on #" + "0" * 64 + " %R~* %W~* (~a)(~b) sanitize-payload",
    "\"quoted'#é": 'on >"x\\ ~"key\'\\ &"',
}


def set_users(server):
    for name, rules in USERS.items():
        call(server, "ACL", "SETUSER", name, *rules.replace(")(", ") (").split())


def users(server):
    return call(server, "ACL", "LIST")


def rewrite(server):
    call(server, "CONFIG", "REWRITE")


def reads_of(option):
    return [*SOURCE.reads_of(option), (option.attribute, "miniredis/values/streams.py: limits")]


RUNNING = {
    "CONFIG REWRITE": Changed(
        {option.name: reads_of(option) for option in MUTABLE},
        set_every_option,
        every_option,
        rewrite,
        FromFile,
        REPORTS,
        refusals,
    ),
    "users in redis.conf": Changed({}, set_users, users, rewrite, FromFile),
    "ACL SAVE": Changed({}, set_users, users, lambda server: call(server, "ACL", "SAVE"), WithAclFile),
}
