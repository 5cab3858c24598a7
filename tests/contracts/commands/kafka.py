"""The rows of `mini kafka`, in a lab of three nodes.  librdkafka prepares each row, and reads the truth afterwards."""

import json
import os
import select
import signal
from contextlib import closing, suppress

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from tests.contracts.commands.lab import DEADLINE_S
from tests.contracts.commands.rows import Condition, Rows
from tests.waiting import until

SERVERS = ("kafka",)
PROJECT = """
[kafka]
settings = { "offsets.topic.num.partitions" = 3, "group.initial.rebalance.delay.ms" = 0 }
"""
ROWS = Rows()
EXEMPT = {
    "start": "It runs a server, and is no client.",
    "cluster": "It runs servers, and is no client.",
    "show": "It prints generated code, and asks no server.",
}
NODES = (1, 2, 3)


class Truth:
    """A real client of the lab's cluster.  Creating it ends all commands and faults, and waits for the recovery."""

    def __init__(self, lab):
        lab.recover()
        addresses = ",".join(f"127.0.0.1:{lab.port(f'kafka-{node}')}" for node in NODES)
        self.settings = {"bootstrap.servers": addresses, "log_level": 0}
        self.admin = AdminClient(self.settings)
        self.until_healthy()

    def until_healthy(self, topic=None):
        """Wait until each broker knows all brokers, a leader of each partition, and that all replicas are in sync."""

        def is_healthy(client):
            with suppress(KafkaException):
                metadata = client.list_topics(timeout=DEADLINE_S)
                partitions = [each for known in metadata.topics.values() for each in known.partitions.values()]
                in_sync = all(each.leader >= 0 and len(each.isrs) == len(each.replicas) for each in partitions)
                return len(metadata.brokers) == len(NODES) and in_sync and topic in (None, *metadata.topics)

        for address in self.settings["bootstrap.servers"].split(","):
            client = AdminClient(self.settings | {"bootstrap.servers": address})
            until(lambda client=client: is_healthy(client), DEADLINE_S)

    def create(self, topic, replicas, *records):
        """Create a topic with these replicas of each partition.  `records` are pairs of a partition and a value."""
        self.admin.create_topics([NewTopic(topic, len(replicas), replica_assignment=replicas)])[topic].result()
        self.until_healthy(topic)
        self.write(topic, *records)

    def write(self, topic, *records):
        errors = []
        producer = Producer(self.settings | {"max.in.flight": 1})
        for partition, value in records:
            producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(DEADLINE_S)
        assert errors == [None] * len(records)

    def values(self, topic):
        """Return the committed records of the first partition."""
        values = []
        settings = {"group.id": "truth", "enable.partition.eof": True, "enable.auto.commit": False}
        with closing(Consumer(self.settings | settings)) as consumer:
            consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
            while not (message := consumer.poll(DEADLINE_S)).error():
                values.append(message.value().decode())
        assert message.error().code() == KafkaError._PARTITION_EOF
        return values

    def commit(self, group, topic, *offsets):
        partitions = [TopicPartition(topic, index, offset) for index, offset in enumerate(offsets)]
        request = [ConsumerGroupTopicPartitions(group, partitions)]

        def is_committed():
            with suppress(KafkaException):  # the first commit creates the topic of the offsets
                result = self.admin.alter_consumer_group_offsets(request)[group].result()
                return not any(each.error for each in result.topic_partitions)

        until(is_committed, DEADLINE_S)
        self.until_healthy("__consumer_offsets")

    def committed(self, group, topic):
        """Return the offset of the first partition, or None."""
        with closing(Consumer(self.settings | {"group.id": group})) as consumer:
            (found,) = consumer.committed([TopicPartition(topic, 0)], DEADLINE_S)
        return found.offset if found.offset >= 0 else None

    def coordinator(self, group):
        return self.admin.describe_consumer_groups([group])[group].result().coordinator.id

    def partitions(self, topic):
        """Return the metadata of a topic's partitions, or nothing if the topic does not exist."""
        known = self.admin.list_topics(timeout=DEADLINE_S).topics.get(topic)
        return known.partitions if known else {}

    def setting(self, topic, name):
        (future,) = self.admin.describe_configs([ConfigResource("topic", topic)]).values()
        return future.result()[name].value


def segment_of(lab, topic):
    """Return the first segment of the topic's first partition on broker 1."""
    (path,) = [each for each in lab.folder.glob(f"data/**/{topic}-0/*.log") if each.parent.parent.name.endswith("1")]
    return path


def kill_all_but(lab, survivor):
    victims = [f"kafka-{node}" for node in NODES if node != survivor]
    lab(f"kill {' '.join(victims)}")


def until_fenced(lab, node):
    def is_fenced():
        brokers = json.loads(lab("kafka status --json"))["brokers"]
        return any(each["id"] == node and each["fenced"] for each in brokers)

    until(is_fenced, DEADLINE_S)


# -- produce ----------------------------------------------------------------------------------------------------------


def producer_without_followers(lab, topic, options=""):
    """Return a producer whose record "after" is in the leader's log, and on no follower."""
    truth = Truth(lab)
    truth.create(topic, [[1, 2, 3]])
    producer = lab.start(f"kafka produce {topic} {options}")
    producer.type("before\n")
    producer.until(lambda: truth.values(topic) == ["before"])
    lab("kill kafka-2 kafka-3")
    producer.type("after\n")
    producer.until(lambda: b"after" in segment_of(lab, topic).read_bytes())
    return producer


@ROWS.add("produce", Condition.KILLED_DURING, in_ci=True)
def a_record_without_followers_is_unknown_and_is_read_later(lab):
    producer = producer_without_followers(lab, "unanswered")
    producer.until_it_explains_its_wait()
    producer.interrupt()
    assert (producer.exit_code, producer.says_unknown, "not written" in producer.stderr) == (130, True, False), producer
    truth = Truth(lab)
    until(lambda: truth.values("unanswered") == ["before", "after"])


@ROWS.add("produce", Condition.KILLED_DURING)
def a_timeout_is_reported_as_unknown_before_the_input_ends(lab):
    producer = producer_without_followers(lab, "timed-out", "--request-timeout-ms 5000 --delivery-timeout-ms 10000")
    producer.until(lambda: producer.says_unknown)
    assert (producer.end().exit_code, "not written" in producer.stderr) == (1, False), producer
    assert producer.stderr.count("may still take effect") == 1, producer
    truth = Truth(lab)
    until(lambda: truth.values("timed-out") == ["before", "after"])


@ROWS.add("produce", Condition.CTRL_C)
def ctrl_c_after_the_end_of_the_input_still_names_the_pending_record(lab):
    producer = producer_without_followers(lab, "flushed")
    producer.process.stdin.close()
    producer.until_it_explains_its_wait()
    assert (producer.interrupt().exit_code, producer.says_unknown) == (130, True), producer


@ROWS.add("produce", Condition.KILLED_BEFORE)
def a_record_that_was_never_sent_is_not_written(lab):
    Truth(lab).create("unsent", [[2]])
    lab("kill kafka-2")
    producer = lab.run("kafka produce unsent lost --delivery-timeout-ms 1000")
    assert (producer.exit_code, producer.says_unknown, "not written" in producer.stderr) == (1, False, True), producer
    assert Truth(lab).values("unsent") == []


@ROWS.add("produce consume", Condition.KILLED_DURING, in_ci=True)
def a_failover_passes_without_an_error(lab):
    pass_a_failover(lab, "kill")


@ROWS.add("produce consume", Condition.PAUSED)
def a_paused_leader_is_replaced_without_an_error(lab):
    pass_a_failover(lab, "pause")


def pass_a_failover(lab, verb):
    topic = f"failover-{verb}"
    Truth(lab).create(topic, [[2, 3, 1]])
    producer = lab.start(f"kafka produce {topic}")
    consumer = lab.start(f"kafka consume {topic} --from-beginning --count 2")
    producer.type("before\n")
    consumer.until(lambda: consumer.stdout)
    lab(f"{verb} kafka-2")
    producer.type("after\n")
    assert (producer.end().exit_code, producer.says_unknown) == (0, False), producer
    assert (consumer.end().exit_code, consumer.stdout) == (0, "before\nafter\n"), consumer
    assert Truth(lab).values(topic) == ["before", "after"]


# -- consume ----------------------------------------------------------------------------------------------------------


@ROWS.add("consume groups status", Condition.KILLED_BEFORE, in_ci=True)
def a_partition_without_a_leader_hides_no_other(lab):
    truth = Truth(lab)
    truth.create("halved", [[1], [2]], (0, "alive"), (1, "returns"))
    truth.commit("lagging", "halved", 0, 0)
    lab("kill kafka-2")
    until_fenced(lab, 2)

    consumers = [lab.start(f"kafka consume halved --from-beginning --count 2 {words}") for words in ("", "--group new")]
    for consumer in consumers:
        consumer.until(lambda consumer=consumer: consumer.stdout == "alive\n" and "halved-1" in consumer.stderr)
    described = lab.run("kafka groups describe lagging --json")
    assert (described.exit_code, "Missing: " in described.stderr) == (0, True), described
    assert [row["lag"] for row in json.loads(described.stdout)] == [1, None]
    status = lab.run("kafka status halved")
    assert (status.exit_code, "alive" in status.stdout, "halved-1" in status.stderr) == (0, True, True), status

    lab("start kafka-2")
    for consumer in consumers:
        assert (consumer.end().exit_code, consumer.stdout) == (0, "alive\nreturns\n"), consumer


@ROWS.add("consume", Condition.KILLED_BEFORE)
def an_outage_is_no_empty_topic(lab):
    Truth(lab).create("away", [[2]], (0, "stored"))
    lab("kill kafka-2")
    for words in ("--partition 0 --offset 0", "--from-beginning"):
        consumer = lab.run(f"kafka consume away {words} --timeout 3")
        assert (consumer.exit_code, consumer.stdout, "Missing: " in consumer.stderr) == (0, "", True), consumer
    assert Truth(lab).values("away") == ["stored"]


@ROWS.add("consume", Condition.PAUSED)
def a_running_consumer_names_a_paused_leader_and_outlasts_it(lab):
    truth = Truth(lab)
    truth.create("frozen", [[2]], (0, "before"))
    consumer = lab.start("kafka consume frozen --from-beginning --count 2")
    consumer.until(lambda: consumer.stdout)
    lab("pause kafka-2")
    consumer.until(lambda: "frozen-0" in consumer.stderr)
    lab("resume kafka-2")
    truth.write("frozen", (0, "after"))
    assert (consumer.end().exit_code, consumer.stdout) == (0, "before\nafter\n"), consumer


@ROWS.add("consume", Condition.FULL_OUTPUT, in_ci=True)
def records_that_a_full_output_refuses_are_not_committed(lab):
    truth = Truth(lab)
    truth.create("full", [[1, 2, 3]], (0, "one"), (0, "two"))
    consumer = lab.into_full_output("kafka consume full --group full --from-beginning --count 2")
    assert (consumer.exit_code, "output" in consumer.stderr) == (1, True), consumer
    assert truth.committed("full", "full") in (0, None)


@ROWS.add("consume", Condition.CLOSED_OUTPUT, in_ci=True)
def records_that_a_closed_output_refuses_are_not_committed(lab):
    truth = Truth(lab)
    truth.create("closed", [[1, 2, 3]], (0, "one"), (0, "two"))
    consumer = lab.into_closed_output("kafka consume closed --group closed --from-beginning")
    assert (consumer.exit_code, "Error" in consumer.stderr) == (1, False), consumer
    assert truth.committed("closed", "closed") in (0, None)


@ROWS.add("consume", Condition.CTRL_C)
def ctrl_c_ends_a_consumer_whose_reader_takes_nothing(lab):
    truth = Truth(lab)
    truth.create("unread", [[1, 2, 3]], (0, "x" * 500_000))  # this is more than a pipe holds
    reading, writing = os.pipe()
    with open(reading, "rb") as reader, open(writing, "wb") as writer:
        consumer = lab.start("kafka consume unread --group unread --from-beginning", writer)
        consumer.until(lambda: select.select([reader], [], [], 0)[0])
        assert consumer.interrupt().exit_code == 130, consumer
    assert truth.committed("unread", "unread") in (0, None)


@ROWS.add("consume", Condition.CTRL_C)
def ctrl_c_without_a_majority_ends_a_member_and_reports_its_commit(lab):
    truth = Truth(lab)
    truth.create("unrelated", [[1]])
    truth.commit("stranded", "unrelated", 0)
    survivor = truth.coordinator("stranded")
    truth.create("stranded", [[survivor]], (0, "first"))
    consumer = lab.start("kafka consume stranded --group stranded --from-beginning")
    consumer.until(lambda: consumer.stdout)
    kill_all_but(lab, survivor)
    truth.write("stranded", (0, "second"))
    consumer.until(lambda: "second" in consumer.stdout)
    assert (consumer.interrupt().exit_code, consumer.says_unknown) == (130, True), consumer


@ROWS.add("consume", Condition.KILLED_BEFORE)
def the_successor_of_a_dead_member_says_why_it_waits(lab):
    truth = Truth(lab)
    truth.create("inherited", [[1, 2, 3]], (0, "first"))
    dead = lab.start("kafka consume inherited --group heirs --from-beginning")
    dead.until(lambda: dead.stdout)
    dead.process.send_signal(signal.SIGKILL)
    truth.write("inherited", (0, "second"))
    successor = lab.start("kafka consume inherited --group heirs --from-beginning --count 1")
    successor.until(lambda: "session" in successor.stderr)
    assert successor.end().exit_code == 0, successor
    assert any(each["kind"] == "session expired" and "heirs" in each["text"] for each in lab.events("kafka"))


# -- lists and changes ------------------------------------------------------------------------------------------------


@ROWS.add("groups configs topics features", Condition.KILLED_BEFORE, in_ci=True)
def a_broker_that_has_just_died_fails_no_list(lab):
    list_without_a_coordinator(lab, "kill")


@ROWS.add("groups configs topics features", Condition.PAUSED)
def a_broker_that_has_just_been_paused_fails_no_list(lab):
    list_without_a_coordinator(lab, "pause")


def list_without_a_coordinator(lab, verb):
    name = f"listed-{verb}"
    truth = Truth(lab)
    truth.create(name, [[1, 2, 3]])
    truth.commit(name, name, 0)
    victim = truth.coordinator(name)
    lab(f"{verb} kafka-{victim}")
    expected = {
        "groups list": name,
        "groups describe --all-groups --state": name,
        "configs describe --entity-type brokers": f"broker {victim % 3 + 1}",
        f"topics describe {name}": name,
        "features describe": "metadata.version",
    }
    commands = {line: lab.start(f"kafka {line}") for line in expected}
    for line, command in commands.items():
        assert (command.end().exit_code, expected[line] in command.stdout) == (0, True), command
    assert f"broker {victim}" in commands["configs describe --entity-type brokers"].stderr


@ROWS.add("groups status", Condition.KILLED_BEFORE)
def a_list_without_a_majority_says_what_it_lacks(lab):
    truth = Truth(lab)
    truth.create("partial", [[1, 2, 3]])
    truth.commit("partial", "partial", 0)
    survivor = truth.coordinator("partial")
    kill_all_but(lab, survivor)
    for line, code in (("groups list", 1), ("status --limit 99", 0)):
        command = lab.run(f"kafka {line}")
        assert (command.exit_code, "partial" in command.stdout, "Missing: " in command.stderr) == (code, True, True), (
            command
        )


@ROWS.add("topics configs groups elect features rebalance", Condition.CTRL_C, in_ci=True)
def a_change_that_is_interrupted_without_a_majority_is_unknown(lab):
    change_without_a_majority(lab, "interrupted", 130, lambda command: command.interrupt())


@ROWS.add("topics configs groups elect features rebalance", Condition.KILLED_BEFORE)
def a_change_that_times_out_without_a_majority_is_unknown(lab):
    change_without_a_majority(lab, "expired", 1, lambda command: command.end())


def change_without_a_majority(lab, name, code, end):
    """Type each command that changes something.  One that does not call its outcome unknown must have no effect."""
    truth = Truth(lab)
    truth.create(name, [[1, 2, 3]], (0, "one"))
    truth.create(f"{name}-old", [[1, 2, 3]])
    truth.commit(name, name, 0)
    survivor = truth.coordinator(name)
    kill_all_but(lab, survivor)
    effects = {
        f"topics create {name}-new --replication-factor 1": lambda truth: truth.partitions(f"{name}-new"),
        f"topics delete {name}-old": lambda truth: not truth.partitions(f"{name}-old"),
        f"topics alter {name} --partitions 2": lambda truth: len(truth.partitions(name)) == 2,
        f"configs alter --topic {name} --add-config retention.ms=77777777": (
            lambda truth: truth.setting(name, "retention.ms") == "77777777"
        ),
        f"groups delete {name}": lambda truth: truth.committed(name, name) is None,
        f"rebalance {name} --replication-factor 2 --execute": lambda truth: (
            len(truth.partitions(name)[0].replicas) == 2
        ),
        f"elect {name}": None,  # these two find nothing to change
        "features upgrade": None,
    }
    commands = {line: lab.start(f"kafka {line}") for line in effects if effects[line]}

    # The survivor may still be the active controller for a moment.  It would rightly answer that nothing is to be changed.
    until(lambda: json.loads(lab("kafka status --json"))["controller"] is None, DEADLINE_S)
    commands |= {line: lab.start(f"kafka {line}") for line in effects if not effects[line]}
    for command in commands.values():
        command.until_it_explains_its_wait()
    for command in commands.values():
        assert end(command).exit_code == code, command

        # While the survivor is the controller, `rebalance` can make its plan, which it prints before it sends a change.
        is_only_the_plan = command.stdout.endswith("Partitions to move: 1.  Replicas to copy: 0.\n")
        assert command.stdout == "" or is_only_the_plan, command

    # A command may have tried only dead brokers so far.  But the survivor is the only one that coordinates the group.
    assert commands[f"groups delete {name}"].says_unknown, commands
    certain = [line for line, command in commands.items() if effects[line] and not command.says_unknown]
    truth = Truth(lab)
    assert [line for line in certain if effects[line](truth)] == []


@ROWS.add("rebalance", Condition.KILLED_DURING)
def a_rebalance_does_not_count_a_dead_broker_as_complete(lab):
    truth = Truth(lab)
    truth.create("moved", [[1]], *[(0, "x" * 500_000)] * 8)
    command = lab.start("kafka rebalance moved --replication-factor 3 --execute --throttle 1000")
    command.until(lambda: "MB to copy" in command.stderr)
    lab("kill kafka-2")
    command.until(lambda: "- MB to copy" in command.stderr)
    command.until_it_explains_its_wait()
    assert (command.interrupt().exit_code, "go on" in command.stderr) == (130, True), command
    lab.recover()
    assert len(truth.partitions("moved")[0].replicas) == 3
    lab("kafka rebalance --cancel")


# -- files ------------------------------------------------------------------------------------------------------------


@ROWS.add("dump-log", Condition.CLOSED_OUTPUT, in_ci=True)
def a_failed_output_is_not_blamed_on_the_segment(lab):
    Truth(lab).create("dumped", [[1]], (0, "one"))
    segment = segment_of(lab, "dumped")
    closed = lab.into_closed_output(f"kafka dump-log {segment}")
    assert (closed.exit_code, closed.stderr) == (1, ""), closed
    full = lab.into_full_output(f"kafka dump-log {segment}")
    assert (full.exit_code, "output" in full.stderr, segment.name in full.stderr) == (1, True, False), full
