"""The rows of `mini rabbit`, in a cluster of three.  pika reads the truth."""

import json
import os
import select
import signal
import socket
import threading
from contextlib import ExitStack, closing, contextmanager, suppress

import pika
from pika.exceptions import AMQPError, ChannelClosedByBroker

from minirabbit.wire import methods as m
from tests.contracts.commands.rows import Condition, Rows
from tests.waiting import until

SERVERS = ("rabbit-cluster",)
PROJECT = """
[rabbit-cluster]
settings = { cluster_pause_after = 15000 }  # so that a busy machine pauses no node
"""
ROWS = Rows()
EXEMPT = {"start": "It is the server, and no client.", "rescue": "It reads the folder of a stopped node."}
QUORUM = {"x-queue-type": "quorum"}


# The real client


@contextmanager
def real_channel(lab, node="rabbit-1"):
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", lab.port(node))) as connection:
        yield connection.channel()


def fill(lab, queue, *bodies, node="rabbit-1", arguments=None):
    """Declare a queue with these messages.  A classic one lives on `node`."""
    with real_channel(lab, node) as channel:
        channel.confirm_delivery()
        channel.queue_declare(queue, durable=True, arguments=arguments)
        for body in bodies:
            channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2))
    for other in ("rabbit-1", "rabbit-3"):  # after a restart, the links between the nodes may still be missing
        until(lambda other=other: ready(lab, queue, other) == len(bodies))


def ready(lab, queue, node="rabbit-1"):
    """Return how many messages wait in a queue, or None if it is missing or does not answer."""
    with suppress(AMQPError), real_channel(lab, node) as channel:
        return channel.queue_declare(queue, passive=True).method.message_count
    return None


def until_ready(lab, queue, count):
    until(lambda: ready(lab, queue) == count)


def take_all(lab, queue):
    until(lambda: ready(lab, queue) is not None)
    with real_channel(lab) as channel:
        count = channel.queue_declare(queue, passive=True).method.message_count
        return [channel.basic_get(queue, auto_ack=True)[2].decode() for _ in range(count)]


def has_exchange(lab, name):
    with suppress(ChannelClosedByBroker), real_channel(lab) as channel:
        return bool(channel.exchange_declare(name, passive=True))
    return False


def is_routed(lab, key):
    with suppress(AMQPError), real_channel(lab) as channel:
        channel.confirm_delivery()
        channel.basic_publish("amq.direct", key, b"", mandatory=True)
        return True
    return False


# A fault at an exact moment


class Gate:
    """A proxy for one connection.  Once the client has sent `marker`, the answers of the node no longer pass."""

    def __init__(self, node_port, marker):
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self.is_shut = False
        threading.Thread(target=self._forward, args=(node_port, marker), daemon=True).start()

    def _forward(self, node_port, marker):
        with (
            suppress(OSError),
            self._listener.accept()[0] as client,
            socket.create_connection(("127.0.0.1", node_port)) as node,
        ):
            while True:
                source = select.select([client, node], [], [])[0][0]
                data = source.recv(65536)
                if not data:
                    return
                if source is client:
                    self.is_shut = self.is_shut or marker in data
                    # Otherwise the node would close after its answer, and the command would fail before its fault.
                    node.sendall(data.replace(b"Connection: close\r\n", b"Connection: keep-alive\r\n"))
                elif not self.is_shut:
                    client.sendall(data)

    def close(self):
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)  # this ends a waiting `accept`
        self._listener.close()


@contextmanager
def unanswered_changes(lab, name):
    """Yield each command that changes something, when rabbit-3 has carried its change out, but has not answered."""
    for queue in ("purged", "deleted", "taken", "consumed", "rejected"):
        fill(lab, f"{name}-{queue}", "one")
    for queue in ("published", "bound"):
        fill(lab, f"{name}-{queue}")
    exchange = {"name": f"{name}-imported", "vhost": "/", "type": "direct", "durable": True, "auto_delete": False}
    (lab.folder / "definitions.json").write_text(json.dumps({"exchanges": [exchange]}))

    changes = {  # the command: its request, and the truth
        f"publish --key {name}-published one": (m.BasicPublish.ID, lambda: ready(lab, f"{name}-published") == 1),
        f"purge {name}-purged": (m.QueuePurge.ID, lambda: ready(lab, f"{name}-purged") == 0),
        f"delete-queue {name}-deleted": (m.QueueDelete.ID, lambda: ready(lab, f"{name}-deleted") is None),
        f"get {name}-taken --ack": (m.BasicAck.ID, lambda: ready(lab, f"{name}-taken") == 0),
        f"consume {name}-consumed --count 1": (m.BasicAck.ID, lambda: ready(lab, f"{name}-consumed") == 0),
        f"reject {name}-rejected": (m.BasicReject.ID, lambda: ready(lab, f"{name}-rejected") == 0),
        f"declare-queue {name}-new --argument x-queue-type=quorum": (
            m.QueueDeclare.ID,
            lambda: ready(lab, f"{name}-new") == 0,
        ),
        f"declare-exchange {name}-new": (m.ExchangeDeclare.ID, lambda: has_exchange(lab, f"{name}-new")),
        f"bind {name}-bound --exchange amq.direct --key {name}": (m.QueueBind.ID, lambda: is_routed(lab, name)),
        "import definitions.json": (b"POST", lambda: has_exchange(lab, f"{name}-imported")),
    }
    with ExitStack() as gates:
        commands = []
        for line, (marker, is_done) in changes.items():
            port = lab.port("rabbit-3", "management" if marker == b"POST" else "")
            gate = gates.enter_context(closing(Gate(port, marker)))
            commands.append(lab.start(f"rabbit {line} --address {gate.port}"))
            commands[-1].until(lambda gate=gate: gate.is_shut)
            until(is_done)
        yield commands


CHANGES = "publish purge delete-queue get consume reject declare-queue declare-exchange bind import"


# A node is killed


@ROWS.add("consume", Condition.KILLED_DURING, in_ci=True)
def consume_does_not_take_a_queue_on_a_dead_node_for_deleted(lab):
    fill(lab, "returning", "one", node="rabbit-2")
    consume = lab.start("rabbit consume returning --requeue --address rabbit-1")
    consume.until(lambda: consume.stdout == "one\n")
    lab("kill rabbit-2")
    assert consume.wait().exit_code == 1
    assert "node is down" in consume.stderr and "was deleted" not in consume.stderr
    lab.recover()
    until_ready(lab, "returning", 1)


@ROWS.add("get consume reject purge delete-queue publish", Condition.KILLED_BEFORE, in_ci=True)
def a_queue_on_a_dead_node_refuses_and_keeps_its_messages(lab):
    fill(lab, "away", "one", node="rabbit-2")
    lab("kill rabbit-2")
    for word in ("get", "consume", "reject", "purge", "delete-queue"):
        command = lab.run(f"rabbit {word} away --address rabbit-1")
        assert (command.exit_code, command.stdout, command.says_unknown) == (1, "", False), command
        assert "is down" in command.stderr

    publish = lab.run("rabbit publish --key away two --address rabbit-1")  # a nack does not say when the node died
    assert (publish.exit_code, publish.says_unknown, "--declare" in publish.stderr) == (1, True, False), publish
    lab.recover()
    assert take_all(lab, "away") == ["one"]


@ROWS.add("status queues exchanges bindings export", Condition.KILLED_BEFORE, in_ci=True)
def a_list_shows_the_rest_and_names_what_it_lacks(lab):
    fill(lab, "listed-here", "one")
    fill(lab, "listed-away", "one", node="rabbit-2")
    lab("kill rabbit-2")
    for line in ("status --limit 999", "queues"):
        command = lab.run(f"rabbit {line} --address rabbit-1")
        rows = {words[1]: words for words in map(str.split, command.stdout.splitlines()) if words[:1] == ["/"]}
        assert (command.exit_code, "1" in rows["listed-here"], "0" in rows["listed-away"]) == (0, True, False), command
        assert "Missing: " in command.stderr and "rabbit-2" in command.stderr
    assert "rabbit-2" in json.loads(lab("rabbit status --json --address rabbit-1"))["missing_nodes"]

    for word in ("exchanges", "bindings", "export"):  # each node has all definitions
        command = lab.run(f"rabbit {word} --address rabbit-1")
        assert (command.exit_code, "Missing: " in command.stderr) == (0, False), command
    assert "listed-away" in command.stdout
    lab.recover()
    until_ready(lab, "listed-away", 1)


@ROWS.add(CHANGES, Condition.KILLED_BEFORE)
def a_change_that_reached_no_node_is_not_unknown(lab):
    fill(lab, "untouched", "one")
    (lab.folder / "nothing.json").write_text("{}")
    amqp = lab.port("rabbit-3")
    management = lab.port("rabbit-3", "management")
    lab("kill rabbit-3")
    words = ("purge", "delete-queue", "get --ack", "consume", "reject", "declare-queue", "declare-exchange")
    lines = [f"{word} untouched --address {amqp}" for word in (*words, "bind --exchange amq.direct", "publish x --key")]
    for line in (*lines, f"import nothing.json --address {management}"):
        command = lab.run(f"rabbit {line}")
        assert (command.exit_code, command.says_unknown) == (1, False), command
    assert take_all(lab, "untouched") == ["one"]


@ROWS.add(CHANGES, Condition.KILLED_DURING, in_ci=True)
def a_change_without_an_answer_is_unknown(lab):
    with unanswered_changes(lab, "killed") as commands:
        lab("kill rabbit-3")
        for command in commands:
            assert (command.wait().exit_code, command.says_unknown) == (1, True), command


@ROWS.add("publish", Condition.KILLED_DURING, in_ci=True)
def publish_reports_a_dead_node_while_its_input_is_open(lab):
    fill(lab, "typed")
    publish = lab.start("rabbit publish --lines --key typed --address rabbit-3")
    publish.type("one\n")
    until_ready(lab, "typed", 1)
    publish.type("two\n")  # this is sent only after the first confirm
    until_ready(lab, "typed", 2)
    lab("kill rabbit-3")
    assert publish.wait().exit_code == 1
    assert "2 confirmed" in publish.stderr or ("1 confirmed" in publish.stderr and publish.says_unknown), publish
    assert take_all(lab, "typed") == ["one", "two"]


@ROWS.add("publish", Condition.KILLED_DURING)
def publish_counts_a_flood_in_a_few_lines(lab):
    fill(lab, "flooded")
    publish = lab.start("rabbit publish --lines --key flooded --address rabbit-3")
    publish.type("first\n")
    until_ready(lab, "flooded", 1)

    def flood():
        with suppress(OSError, ValueError):
            while True:
                publish.type("more\n" * 10_000)

    threading.Thread(target=flood, daemon=True).start()
    until(lambda: ready(lab, "flooded") > 1)
    lab("kill rabbit-3")
    assert (publish.wait().exit_code, publish.says_unknown) == (1, True), publish
    *_, counts, _ = lines = publish.stderr.splitlines()
    assert len(lines) < 10
    confirmed, _, unknown = (int(word.replace(",", "")) for word in counts.split()[1::2])
    assert confirmed <= ready(lab, "flooded") <= confirmed + unknown
    with real_channel(lab) as channel:
        channel.queue_purge("flooded")


@ROWS.add("publish consume", Condition.KILLED_DURING)
def a_short_failover_passes_without_an_error(lab):
    fill(lab, "failover", arguments=QUORUM)
    leader = until(lambda: json.loads(lab("rabbit status --json"))["cluster"]["leader"])
    follower = "rabbit-2" if leader == "rabbit-1" else "rabbit-1"
    consume = lab.start(f"rabbit consume failover --count 2 --address {follower}")
    publish = lab.start(f"rabbit publish --lines --key failover --address {follower}")
    publish.type("before\n")
    consume.until(lambda: consume.stdout)
    lab(f"kill {leader}")
    publish.type("after\n")
    assert (publish.end().exit_code, consume.wait().exit_code, consume.stdout) == (0, 0, "before\nafter\n"), (
        publish,
        consume,
    )
    lab.recover()
    assert take_all(lab, "failover") == []


# A node is paused


@ROWS.add("consume publish", Condition.PAUSED, in_ci=True)
def a_stream_explains_its_wait_once_and_goes_on(lab):
    fill(lab, "paused", node="rabbit-3")
    consume = lab.start("rabbit consume paused --count 2 --address rabbit-3")
    publish = lab.start("rabbit publish --lines --key paused --address rabbit-3")
    publish.type("before\n")
    consume.until(lambda: consume.stdout)
    lab("pause rabbit-3")
    publish.type("during\n")
    for command in (consume, publish):
        command.until_it_explains_its_wait()
    lab("resume rabbit-3")

    # If the pause has outlasted the node's lease, the node closes its clients.
    assert publish.end().exit_code == 0 or publish.says_unknown, publish
    assert (consume.wait().exit_code == 0) == (consume.stdout == "before\nduring\n"), consume


@ROWS.add("status queues exchanges bindings export import get purge declare-queue", Condition.PAUSED)
def no_wait_for_a_paused_node_is_silent(lab):
    fill(lab, "frozen", "one")
    amqp = lab.port("rabbit-3")
    management = lab.port("rabbit-3", "management")
    (lab.folder / "nothing.json").write_text("{}")
    lab("pause rabbit-3")
    lines = [f"{word} --address {management}" for word in ("status", "queues", "exchanges", "bindings", "export")]
    lines += [f"{word} frozen --address {amqp}" for word in ("get", "purge", "declare-queue")]
    for line in (*lines, f"import nothing.json --address {management}"):
        command = lab.start(f"rabbit {line}")
        command.until_it_explains_its_wait()
        assert command.interrupt().exit_code in (1, 130)
        assert (command.stdout, command.says_unknown) == ("", line.startswith("import")), command
    lab.recover()
    assert take_all(lab, "frozen") == ["one"]


@ROWS.add("consume", Condition.PAUSED)
def a_timeout_does_not_take_a_silent_node_for_an_empty_queue(lab):
    fill(lab, "quiet")
    assert "Missing: " not in lab.run("rabbit consume quiet --timeout 0").stderr
    with closing(Gate(lab.port("rabbit-1"), m.QueueDeclare.ID)) as gate:  # the node is silent from the timeout on
        consume = lab.run(f"rabbit consume quiet --timeout 0 --address {gate.port}")
    assert (consume.exit_code, "Missing: " in consume.stderr) == (0, True), consume


# The output takes nothing


def keeps_what_it_cannot_print(lab, queue, run):
    """Play each command that takes a message, and yield it after its end."""
    fill(lab, queue, "one")
    for word in ("consume", "get --ack", "reject"):
        command = run(f"rabbit {word} {queue}")
        assert (command.exit_code, command.says_unknown, "cannot reach" in command.stderr) == (1, False, False), command
        until_ready(lab, queue, 1)
        yield command


@ROWS.add("consume get reject purge export", Condition.FULL_OUTPUT, in_ci=True)
def a_full_output_is_named_and_loses_no_message(lab):
    for command in keeps_what_it_cannot_print(lab, "full", lab.into_full_output):
        assert "output" in command.stderr
    export = lab.into_full_output("rabbit export")
    assert (export.exit_code, "output" in export.stderr) == (1, True), export
    purge = lab.into_full_output("rabbit purge full")
    assert (purge.exit_code, "1 message removed" in purge.stderr, ready(lab, "full")) == (1, True, 0), purge


@ROWS.add("consume get reject status queues exchanges bindings export", Condition.CLOSED_OUTPUT, in_ci=True)
def a_closed_output_is_no_error_of_the_broker_and_loses_no_message(lab):
    for command in keeps_what_it_cannot_print(lab, "closed", lab.into_closed_output):
        assert "Error" not in command.stderr
    for word in ("status", "queues", "exchanges", "bindings", "export"):
        command = lab.into_closed_output(f"rabbit {word}")
        assert (command.exit_code, "Error" in command.stderr) == (1, False), command


# Ctrl-C


@ROWS.add(CHANGES, Condition.CTRL_C)
def ctrl_c_says_that_a_change_goes_on(lab):
    with unanswered_changes(lab, "interrupted") as commands:
        for command in reversed(commands):  # the import has a timeout
            code = 1 if "import" in command.line else 130
            assert (command.interrupt().exit_code, command.says_unknown) == (code, True), command
            assert "Interrupted; " in command.stderr, command


@ROWS.add("consume", Condition.CTRL_C, in_ci=True)
def ctrl_c_acknowledges_what_is_printed(lab):
    fill(lab, "printed", "one", "two")
    consume = lab.start("rabbit consume printed --count 5")
    consume.until(lambda: consume.stdout == "one\ntwo\n")
    assert consume.interrupt().exit_code == 130
    assert take_all(lab, "printed") == []


@ROWS.add("consume", Condition.CTRL_C, in_ci=True)
def sigterm_acknowledges_what_a_stopped_reader_has_got(lab):
    fill(lab, "terminated", "small", "x" * 2**20)  # the second is more than a pipe holds
    reading, writing = os.pipe()
    with open(reading, "rb", buffering=0) as pipe, open(writing, "wb") as output:
        consume = lab.start("rabbit consume terminated --count 2", output)
        assert pipe.readline() + pipe.read(1) == b"small\nx"
        consume.process.terminate()
        assert consume.wait().exit_code == -signal.SIGTERM, consume
    until_ready(lab, "terminated", 1)
    take_all(lab, "terminated")


@ROWS.add("consume get", Condition.CTRL_C, in_ci=True)
def ctrl_c_ends_a_command_whose_reader_has_stopped(lab):
    fill(lab, "large", "x" * 2**20)  # more than a pipe holds
    for word in ("consume", "get --ack"):
        reading, writing = os.pipe()
        with open(reading, "rb") as pipe, open(writing, "wb") as output:
            command = lab.start(f"rabbit {word} large", output)
            command.until(lambda pipe=pipe: select.select([pipe], [], [], 0)[0])
            assert (command.interrupt().exit_code, command.says_unknown) == (130, False), command
        until_ready(lab, "large", 1)


@ROWS.add("publish", Condition.CTRL_C)
def ctrl_c_ends_a_publish_that_waits_for_its_input(lab):
    publish = lab.start("rabbit publish --declare --key unsent")
    publish.until(lambda: "Declared" in publish.stderr)
    assert (publish.interrupt().exit_code, publish.says_unknown) == (130, False), publish
    assert take_all(lab, "unsent") == []
