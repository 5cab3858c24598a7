"""Access control of miniredis: its ports, the rules of ACL, and the files that have passwords."""

import socket
from contextlib import contextmanager, suppress
from functools import partial
from hashlib import sha256
from typing import NamedTuple

from tests.certificates import self_signed
from tests.contracts.access_control.cases import CANARY, Rights, Secrets, Use
from tests.contracts.settings.redis import FromFile, WithAclFile
from tests.waiting import until

SMUGGLED = {"clients": (b"INCR smuggled\r\n", b":1\r\n")}
UNGUARDED = {}


def every_port(server, folder):
    certificate = self_signed(folder, "redis.test")
    tls = {"tls-cert-file": certificate, "tls-key-file": certificate, "tls-auth-clients": "no"}
    tls["replica-announce-port"] = 1  # this is only told to a master, and opens nothing
    # A node of a cluster refuses TLS, so these open nothing here.  test_redis_cluster.py asks the bus.
    tls |= dict.fromkeys(("cluster-port", "cluster-announce-port", "cluster-announce-bus-port"), 1)
    return {"admin-port": server._port("admin"), "tls-port": server._port("tls"), **tls}


class Client:
    """A connection that sends lines of commands."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)

    def send(self, *lines):
        self.socket.sendall("".join(f"{line}\r\n" for line in lines if line).encode())

    def ask(self, *lines):
        """Send commands, and return all that the server has sent until it has answered them or has closed."""
        with suppress(ConnectionError):
            self.send(*lines, "NO-SUCH-COMMAND")
        return self.read_until(b"NO-SUCH-COMMAND")

    def read_until(self, end):
        received = b""
        with suppress(ConnectionError):
            while end not in received and (more := self.socket.recv(65536)):
                received += more
        return received


def as_admin(server, *lines, login="AUTH admin admin"):
    client = Client(server.port)
    with client.socket:
        replies = client.ask(login, *lines)
    assert b"\n-" not in b"\n" + replies.partition(b"-ERR unknown command 'NO-SUCH")[0], replies
    return replies


class Action(NamedTuple):
    """A way to get at the word "hidden".

    losses   the rules that take the right away, with commas between them
    begin    the client's commands before that, with semicolons between them
    offer    the administrator's command after it
    finish   the client's last commands
    """

    rules: str
    losses: str
    begin: str = ""
    offer: str = "SET k hidden"
    finish: str = ""


ALL, SCRIPT = "+@all ~* &*", """EVAL "return redis.call('GET', 'k')" 0"""
PUBLISH = """EVAL "redis.call('PUBLISH', 'news', 'a') return 'hidden'" 0"""
ACTIONS = {
    "command": Action(ALL, "-get, -@read, -@all, resetkeys, resetkeys ~other, resetkeys %W~k, reset", finish="GET k"),
    "write": Action("+@all ~k", "-@write, resetkeys %R~k", finish="SET k other GET"),
    "subcommand": Action("+client|getname +client|setname", "-client|getname", "CLIENT SETNAME hidden", "", "CLIENT GETNAME"),
    "first argument": Action("+echo|hidden", "-echo", finish="ECHO hidden"),
    "selector": Action("(+get ~k)", "clearselectors", finish="GET k"),
    "transaction": Action(ALL, "-get, resetkeys", "MULTI; GET k", finish="EXEC"),
    "script": Action(ALL, "-get, resetkeys, -@scripting", finish=SCRIPT),
    "blocked": Action(ALL, "-blpop, resetkeys", "BLPOP list 0", "RPUSH list hidden"),
    "blocked on a stream": Action(ALL, "-xread, resetkeys", "XREAD BLOCK 0 STREAMS s $", "XADD s * a hidden"),
    "channel": Action(ALL, "resetchannels, resetchannels &other, -subscribe", "SUBSCRIBE news", "PUBLISH news hidden"),
    "pattern": Action("+@all &n*", "resetchannels, resetchannels &news", "PSUBSCRIBE n*", "PUBLISH news hidden"),
    "shard channel": Action(ALL, "resetchannels", "SSUBSCRIBE news", "SPUBLISH news hidden"),
    "channel of a selector": Action("(+@all &news)", "clearselectors", "SUBSCRIBE news", "PUBLISH news hidden"),
    "publish": Action(ALL, "resetchannels, -publish", finish=PUBLISH),
    "monitor": Action(ALL, "-monitor", "MONITOR"),
    "tracking": Action(ALL, "resetkeys", "HELLO 3; CLIENT TRACKING ON BCAST", "SET hidden a"),
}  # fmt: skip
ADMIN = f"user admin on >admin {ALL}\n"


@contextmanager
def granted(action, user, loss, server):
    def begin():
        lines = action.begin.split("; ")
        if action.begin.startswith(("BLPOP", "XREAD")):
            client.send(*lines)
            until(lambda: b"blocked_clients:1" in as_admin(server, "INFO clients"))
        elif action.begin.startswith("MULTI"):  # an unknown command would spoil the transaction
            client.send(*lines)
            client.read_until(b"QUEUED")
        else:
            client.ask(*lines)

    def works():
        as_admin(server, action.offer)
        return b"hidden" in client.ask(action.finish)

    as_admin(server, "FLUSHALL", f"ACL SETUSER {user} reset on >one {action.rules}")
    client = Client(server.port)
    with client.socket:
        assert client.ask(f"AUTH {user} one").startswith(b"+OK")
        yield Use(works, partial(as_admin, server, loss), begin)


@contextmanager
def streamed(loss, server):
    """The right of a replica to get every write."""

    def works():
        as_admin(server, "SET k hidden")
        return b"hidden" in client.read_until(b"hidden")

    as_admin(server, "FLUSHALL", "ACL SETUSER ann reset on >one +sync")
    client = Client(server.port)
    with client.socket:
        client.send("AUTH ann one", "SYNC")
        client.read_until(b"REDIS")
        yield Use(works, partial(as_admin, server, loss))


class WithAdmin(WithAclFile):
    """A server whose ACL file has an administrator, and gives the other users no rights."""

    def _defaults(self):
        defaults = super()._defaults()
        defaults["aclfile"].write_text(f"{ADMIN}user default on >one\nuser ann on >one\n")
        return defaults


def grants_of(name, action):
    losses = {
        rule: ("ann", f"ACL SETUSER ann {rule}") for rule in (*action.losses.split(", "), "off", "resetpass >two")
    }
    losses |= {"ACL DELUSER": ("ann", "ACL DELUSER ann"), "ACL LOAD": ("ann", "ACL LOAD")}
    losses |= {
        "default, ACL LOAD": ("default", "ACL LOAD"),
        "requirepass": ("default", f'CONFIG SET requirepass "{name}"'),
    }
    return {f"{name}: {how}": partial(granted, action, *loss) for how, loss in losses.items()}


RIGHTS = Rights(
    WithAdmin,
    {name: grant for each in ACTIONS.items() for name, grant in grants_of(*each).items()}
    | {
        "replica: ACL DELUSER": partial(streamed, "ACL DELUSER ann"),
        "replica: -sync": partial(streamed, "ACL SETUSER ann -sync"),
    },
    kept={
        ("*: off", "*: resetpass >two", "*: requirepass"): (
            "a client stays authenticated when its user gets another password or is turned `off`"
        ),
        (
            "monitor: -monitor",
            "monitor: default*",
            "channel: -subscribe",
            "replica: -sync",
        ): ("`MONITOR`, `CLIENT TRACKING`, subscriptions and replicas continue when their user loses the command"),
    },
)


class WithFileFromAnEditor(FromFile):
    """A server whose redis.conf and ACL file had no secret when they were made, so anybody may read them.

    It starts without the settings that it is given.  They wait in `secrets` for CONFIG SET.
    """

    def _arguments(self):
        self.secrets, self.settings = getattr(self, "secrets", self.settings), {"aclfile": self.folder / "users.acl"}
        self.settings["aclfile"].touch()
        return super()._arguments()


def save_passwords(server):
    changes = [f"CONFIG SET {name} {CANARY}" for name in server.secrets if name != "user"]
    as_admin(server, f"ACL SETUSER ann on >{CANARY}", *changes, *["ACL SAVE", "CONFIG REWRITE"] * 2, login="")
    as_admin(server, "SAVE", login=f"AUTH {CANARY}")
    return [sha256(CANARY.encode()).hexdigest()]


SECRETS = Secrets(write=save_passwords, files=2, fixture=WithFileFromAnEditor)
