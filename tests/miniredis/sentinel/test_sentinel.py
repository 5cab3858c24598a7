"""One sentinel without sockets: its votes, its choice of a replica, its file, and what it does with garbage."""

from random import Random
from types import SimpleNamespace

import pytest

import miniredis.sentinel.commands  # noqa: F401  fills the table of commands
from miniredis.sentinel import saved_state
from miniredis.sentinel.options import OPTIONS, passwords_of
from miniredis.sentinel.sentinel import Sentinel
from miniredis.sentinel.session import COMMANDS, Session
from serving.config import SettingError
from serving.readers import read_arguments, read_redis_conf

FILE = """# a comment
sentinel known-replica shop 127.0.0.2 6379
sentinel monitor shop 127.0.0.1 6379 2
sentinel known-slave shop 127.0.0.3 6379
SENTINEL down-after-milliseconds shop 1000
"""
ANN, BOB = "a" * 40, "b" * 40


class Bench:
    """Everything outside of a sentinel.  Connections open when a test says so, and nobody answers."""

    def __init__(self, text=FILE, *arguments):
        self.text, self.now_ms, self.events, self.disk_is_full = text, 0, [], False
        settings = OPTIONS.load(read_redis_conf(text), read_arguments(arguments).given)
        self.sentinel = Sentinel(settings, self, self, Random(1))
        self.session = Session(self.sentinel, 1, passwords_of(settings), lambda: None)
        self.group = self.sentinel.groups["shop"]

    def monotonic_us(self):
        return self.now_ms * 1000

    def dial(self, address, link):
        return SimpleNamespace(write=lambda data: None, hang_up=lambda: None)

    def resolve(self, host):
        return {"db": "127.0.0.9"}.get(host)

    def store(self, lines):
        if self.disk_is_full:
            raise OSError("No space left on device")
        self.text = saved_state.rewritten(self.text, lines)

    def publish(self, channel, message):
        self.events.append(channel)

    def run(self, milliseconds, step=100):
        for _ in range(milliseconds // step):
            self.now_ms += step
            self.sentinel.tick()

    def ask(self, line):
        return self.session.execute(line.encode().split()).decode()

    def vote(self, epoch, candidate):
        """Ask for a vote, and return whom the answer names."""
        return self.ask(f"SENTINEL is-master-down-by-addr 127.0.0.1 6379 {epoch} {candidate}").split()[3]

    def hello(self, sender, port, master, epoch):
        self.ask(f"PUBLISH __sentinel__:hello 127.0.0.1,{port},{sender},{epoch},shop,{master},6379,{epoch}")


def test_a_sentinel_votes_once_in_an_epoch_also_across_a_restart():
    bench = Bench()
    assert [bench.vote(5, ANN), bench.vote(5, BOB), bench.vote(4, BOB)] == [ANN] * 3
    again = Bench(bench.text)
    assert [again.vote(5, BOB), again.vote(6, BOB)] == ["*", BOB]


def test_a_vote_that_cannot_be_saved_is_not_given():
    bench = Bench()
    bench.disk_is_full = True
    assert bench.vote(1, ANN) == "*"
    assert bench.ask("SENTINEL FLUSHCONFIG").startswith("-ERR Failed to save")


def test_a_minority_suspects_the_master_but_promotes_nobody():
    bench = Bench(FILE, "--sentinel", "quorum", "shop", "1")
    bench.hello(ANN, 1, "127.0.0.1", 0)
    bench.run(12_000)
    assert {"+odown", "-failover-abort-not-elected"} <= set(bench.events)
    assert "+elected-leader" not in bench.events


def test_a_sentinel_that_has_stood_still_decides_nothing_for_thirty_seconds():
    bench = Bench()
    bench.run(3000, step=3000)
    bench.run(29_900)
    assert bench.events == ["+tilt"]
    bench.run(100)
    assert bench.events[1:3] == ["-tilt", "+sdown"]


def test_the_master_of_the_highest_epoch_wins_and_outlasts_the_arguments():
    bench = Bench()
    bench.hello(ANN, 1, "127.0.0.2", 2)
    bench.hello(BOB, 2, "127.0.0.3", 1)
    again = Bench(bench.text, "--sentinel", "monitor", "shop", "127.0.0.1", "6379", "2")
    assert str(again.group.master.address) == "127.0.0.2:6379"
    assert sorted(map(str, again.group.replicas)) == ["127.0.0.1:6379", "127.0.0.3:6379"]


def test_a_sentinel_that_moves_or_changes_its_id_is_counted_once():
    bench = Bench()
    for sender, port in [(ANN, 1), (ANN, 2), (BOB, 2)]:
        bench.hello(sender, port, "127.0.0.1", 0)
        assert [(other.run_id, other.address.port) for other in bench.group.sentinels.values()] == [(sender, port)]


def test_the_file_keeps_comments_and_odd_passwords_and_does_not_grow():
    bench = Bench(FILE + "sentinel resolve-hostnames yes\nsentinel announce-hostnames yes\n")
    bench.session.execute([b"SENTINEL", b"SET", b"shop", b"auth-pass", b'a "b"\nport 1\xff'])
    bench.ask("SENTINEL MONITOR named db 6379 1")
    again = Bench(bench.text)
    again.sentinel.save()
    assert again.text == bench.text and bench.text.startswith("# a comment\n") and "named db 6379" in bench.text
    assert again.group.settings.auth_pass == bench.group.settings.auth_pass


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("sentinel notification-script shop /bin/true", "runs no scripts"),
        ("sentinel client-reconfig-script shop /bin/true", "runs no scripts"),
        ("tls-port 26380", "TLS"),
        ("tls-replication yes", "TLS"),
        ("aclfile users.acl", "no ACL file"),
        ("user ann on >pw &* +@all -shutdown", "all rights or none"),
        ("requirepass pw\nuser default on nopass ~* &* +@all", "overrule requirepass"),
        ("rename-command SHUTDOWN x", "no such directive"),
        ("sentinel monitor other db 6379 1", "resolve-hostnames"),
        ("sentinel monitor other 127.0.0.1 6379", "wrong number"),
        ("sentinel failover-timeout other 5", "No such master"),
        ("sentinel myid short", "40 letters"),
        ("dial 6379", "HOST:PORT=HOST:PORT"),
    ],
)
def test_a_wrong_line_or_a_missing_protection_refuses_the_start(line, reason):
    with pytest.raises(SettingError, match=reason):
        Bench(FILE + line)


def test_only_a_user_that_is_on_can_log_in():
    bench = Bench(FILE + "user default off\nuser ann on >pw ~* &* +@all")
    lines = ["SENTINEL MASTERS", "AUTH pw", "AUTH ann wrong", "AUTH ann pw", "PING"]
    assert [bench.ask(line).split()[0] for line in lines] == ["-NOAUTH", "-WRONGPASS", "-WRONGPASS", "+OK", "+PONG"]


def test_random_requests_and_replies_leave_a_file_that_starts():
    random, bench = Random(1), Bench()
    words = [b"shop", b"127.0.0.1", b"6379", b"1", b"*", b"", b"\xff\n", b"\xc2\xb2", b"9" * 5000, ANN.encode(), b"set"]
    words += [b"quorum", b"auth-user", b"announce-ip", b"__sentinel__:hello", b"auth"]
    replies = [
        b"+PONG\r\n",
        b"-BUSY\r\n",
        b":1\r\n",
        b"$-1\r\n",
        b"*3\r\n:1\r\n+x\r\n:1\r\n",
        b"*0\r\n",
        b"?",
        b"+role:\r\n",
    ]
    names = [name for name in COMMANDS if "subscribe" not in name and name != "sentinel|remove"]
    for _ in range(2000):
        request = [*random.choice(names).encode().split(b"|"), *random.choices(words, k=random.randrange(5))]
        bench.session.execute(request)
        bench.run(100)
        instance = random.choice(bench.group.instances)
        link = random.choice([instance.commands, instance.subscription])
        if link.is_open:
            link.receive(random.choice(replies))
        elif link.wire:
            link.opened("127.0.0.1")
    assert Bench(bench.text).sentinel.id == bench.sentinel.id
