"""`mini rabbit publish, consume, get, purge` against a server of ours."""

import asyncio
import json
import select
import socket
import subprocess
import sys
from unittest.mock import Mock, create_autospec

import pytest
from click.testing import CliRunner

from cli.rabbit.messages import consume, get, publish, purge
from minirabbit.client import connect
from minirabbit.client.channel import Channel
from minirabbit.wire.methods import BasicAck, BasicPublish
from tests.systems import only_linux
from tooling.processes.child import ROOT, our_program
from tooling.processes.rabbit import mini_rabbit


@pytest.fixture(scope="module")
def url():
    with mini_rabbit("--dir", "") as rabbit:
        yield f"amqp://guest:guest@127.0.0.1:{rabbit.port}/"


@pytest.fixture
async def queue(url):
    """An empty queue named `jobs`."""
    async with await connect(url) as connection:
        channel = await connection.channel()
        await channel.declare_queue("jobs", auto_delete=False)
        yield "jobs"


@pytest.fixture
def run(url, queue):
    """Runs a command of the terminal; returns its exit code and all it printed."""

    def run(command, *words, input=None):
        result = CliRunner().invoke(command, [*words, "--url", url], input=input)
        return result.exit_code, result.output

    run(purge, queue)
    return run


@pytest.mark.processes
def test_what_is_published_can_be_consumed(run):
    assert run(publish, "--key", "jobs", "one") == (0, "")
    assert run(publish, "--key", "jobs", input="two\nlines") == (0, "")
    assert run(publish, "--key", "jobs", "--lines", input="three\nfour\n") == (0, "")
    assert run(consume, "jobs", "--count", "4") == (0, "one\ntwo\nlines\nthree\nfour\n")
    assert run(consume, "jobs", "--timeout", "0") == (0, "")


@pytest.mark.processes
def test_a_first_message_can_create_its_queue(run):
    assert run(publish, "--declare", "--key", "greetings", "hello") == (0, "Declared queue greetings.\n")
    assert run(publish, "--declare", "--key", "greetings", "again") == (0, "")
    assert run(publish, "--declare", "--key", "jobs", "transient") == (0, "")  # it exists, and is not durable
    assert run(consume, "greetings", "--count", "2") == (0, "hello\nagain\n")


@pytest.mark.processes
def test_get_looks_and_takes_only_with_ack(run):
    run(publish, "--key", "jobs", "--lines", input="one\ntwo\n")
    note = "Given back, which counts toward a delivery limit; --ack removes what is printed.\n"
    assert run(get, "jobs") == (0, f"one\n{note}")
    assert run(get, "jobs", "--count", "5") == (0, f"one\ntwo\n{note}")
    assert run(get, "jobs", "--ack") == (0, "one\n")
    assert run(get, "jobs", "--ack") == (0, "two\n")
    assert run(get, "jobs") == (1, "Error: the queue 'jobs' has no message that is ready\n")


@pytest.mark.processes
def test_consume_can_give_everything_back(run):
    run(publish, "--key", "jobs", "--lines", input="one\ntwo\n")
    for _ in range(2):
        assert run(consume, "jobs", "--count", "2", "--requeue") == (0, "one\ntwo\n")


@pytest.mark.processes
def test_a_key_without_an_exchange_is_refused_and_takes_no_message(run):
    run(publish, "--key", "jobs", "one")
    code, said = run(consume, "jobs", "--key", "a", "--count", "1")
    assert (code, said.splitlines()[-1]) == (2, "Error: --key needs --exchange")
    assert run(consume, "jobs", "--count", "1") == (0, "one\n")
    assert run(consume, "--exchange", "amq.topic", "--key", "a", "--timeout", "0") == (0, "")


@pytest.mark.processes
def test_a_whole_message_is_an_object_as_in_the_management_api(run):
    options = ("--header", "who=me", "--header", "tries:=3", "--property", "content-type=text/plain", "--transient")
    run(publish, "--key", "jobs", *options, "héllo")
    run(publish, "--key", "jobs", input=b"\xff\xfe")
    code, output = run(get, "jobs", "--count", "2", "--json")
    properties = {"headers": {"who": "me", "tries": 3}, "content_type": "text/plain", "delivery_mode": 1}
    common = {"exchange": "", "routing_key": "jobs", "redelivered": False}
    assert (code, [json.loads(line) for line in output.splitlines()]) == (
        0,
        [
            {**common, "properties": properties, "payload": "héllo", "payload_encoding": "string"},
            {**common, "properties": {"delivery_mode": 2}, "payload": "//4=", "payload_encoding": "base64"},
        ],
    )


@pytest.mark.processes
def test_purge_counts_what_it_removes(run):
    run(publish, "--key", "jobs", "one")
    assert run(purge, "jobs") == (0, "1 message removed from 'jobs'\n")
    assert run(purge, "jobs") == (0, "0 messages removed from 'jobs'\n")


@pytest.mark.processes
@pytest.mark.parametrize(
    ("command", "words", "line"),
    [
        (get, ["missing"], "NOT_FOUND - no queue 'missing' in vhost '/'"),
        (consume, ["missing"], "NOT_FOUND - no queue 'missing' in vhost '/'"),
        (
            publish,
            ["--key", "missing", "x"],
            "NO_ROUTE: no queue takes the message; --declare creates the queue 'missing' if it is missing",
        ),
        (publish, ["--exchange", "missing", "x"], "NOT_FOUND - no exchange 'missing' in vhost '/'"),
        (publish, ["--key", "k" * 256, "x"], "a short string holds 255 octets, and 'kkkkkkkkkkkkkkkkkkkk'... has 256"),
    ],
)
def test_every_refusal_is_one_line(run, command, words, line):
    assert run(command, *words) == (1, f"Error: {line}\n")


@pytest.mark.parametrize(
    ("command", "words", "why"),
    [
        (publish, ["x"], "name a queue with --key, or an --exchange"),
        (publish, ["--exchange", "e", "--declare", "x"], "--declare is for the queue of the key, without --exchange"),
        (publish, ["--key", "jobs", "--lines", "x"], "either BODY or --lines"),
        (publish, ["--key", "jobs", "--header", "x", "x"], "'x' is neither NAME=TEXT nor NAME:=JSON"),
        (publish, ["--key", "jobs", "--header", "x:={", "x"], "'{' is no JSON"),
        (
            publish,
            ["--key", "jobs", "--property", "colour=red", "x"],
            "'colour=red' is not NAME=VALUE with a NAME out of",
        ),
        (publish, ["--key", "jobs", "--property", "priority=high", "x"], "priority is a number, and 'high' is none"),
        (consume, [], "name a QUEUE, or an --exchange"),
        (consume, ["jobs", "--exchange", "logs"], "name a QUEUE, or an --exchange"),
        (get, ["jobs", "--url", "http://rabbit"], "'http://rabbit' does not begin with amqp:// or amqps://"),
    ],
)
def test_a_command_line_that_makes_no_sense_is_explained(command, words, why):
    """None of these opens a connection."""
    result = CliRunner().invoke(command, words)
    assert (result.exit_code, why in result.output) == (2, True), result.output


def test_an_unreachable_broker_gives_a_one_line_error():
    with socket.socket() as taken:  # bound, and not listening
        taken.bind(("127.0.0.1", 0))
        place = f"127.0.0.1:{taken.getsockname()[1]}"
        result = CliRunner().invoke(get, ["jobs", "--url", f"amqp://{place}/"])
    assert (result.exit_code, result.output) == (1, f"Error: cannot reach {place}: Connection refused\n")


@pytest.mark.processes
def test_json_shows_a_number_that_it_lacks_as_a_text(run):
    assert run(publish, "--key", "jobs", "--header", "limit:=1e400", "one") == (0, "")
    _, output = run(get, "jobs", "--json")
    assert json.loads(output)["properties"]["headers"] == {"limit": "Infinity"}


def into_a_pipe(url, *words):
    """Start a command.  Its output has no buffer, so `readline` takes only one line, as `read` in a shell does."""
    command = our_program("cli.main", "rabbit", *words, "--url", url)
    return subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0)


def numbers(first, last):
    return "".join(f"{number}\n" for number in range(first, last + 1))


@only_linux
@pytest.mark.processes
@pytest.mark.parametrize(
    ("line", "taken"), [("consume", 3), ("consume", 150), ("get --ack --count 200", 3), ("reject", 0)]
)
def test_a_reader_that_leaves_takes_only_what_it_has_read(run, url, line, taken):
    run(publish, "--key", "jobs", "--lines", input=numbers(1, 200))
    with into_a_pipe(url, *line.split(), "jobs") as command:
        lines = [command.stdout.readline().decode() for _ in range(taken)]
        select.select([command.stdout], [], [], 60)  # the next message is in the pipe
        command.stdout.close()
    assert (command.returncode, "".join(lines)) == (1, numbers(1, taken))
    assert run(get, "jobs", "--ack", "--count", "200") == (0, numbers(taken + 1, 200))


@only_linux
@pytest.mark.processes
@pytest.mark.parametrize(("words", "taken", "given_back"), [([], 3, 1), (["--count", "150"], 150, 0)])
def test_a_pipe_uses_up_the_delivery_limit_of_few_messages(run, url, words, taken, given_back):
    run(publish, "--key", "jobs", "--lines", input=numbers(1, 300))
    with into_a_pipe(url, "consume", "jobs", *words) as command:
        for _ in range(taken):
            command.stdout.readline()
        select.select([command.stdout], [], [], 60)  # the next message is in the pipe, or the command has ended
        command.stdout.close()
    _, rest = run(get, "jobs", "--ack", "--count", "300", "--json")
    assert sum(json.loads(line)["redelivered"] for line in rest.splitlines()) == given_back


@pytest.mark.processes
async def test_an_auto_delete_queue_outlasts_the_change_of_the_prefetch_limit(url):
    async with await connect(url) as connection:
        channel = await connection.channel()
        await channel.declare_queue("fleeting", auto_delete=True)
        for line in numbers(1, 200).split():
            await channel.send(line.encode(), routing_key="fleeting")
    with into_a_pipe(url, "consume", "fleeting", "--count", "200") as command:
        assert command.stdout.read().decode() == numbers(1, 200)


@pytest.mark.processes
async def test_a_pipe_stays_the_single_active_consumer(url):
    async with await connect(url) as connection:
        channel = await connection.channel()
        await channel.declare_queue("single", auto_delete=True, arguments={"x-single-active-consumer": True})
        for line in numbers(1, 200).split():
            await channel.send(line.encode(), routing_key="single")
        with into_a_pipe(url, "consume", "single", "--count", "200", "--timeout", "10") as command:
            await asyncio.to_thread(select.select, [command.stdout], [], [], 60)  # it is the active one
            await channel.consume("single")
            assert await asyncio.to_thread(command.stdout.read) == numbers(1, 200).encode()


@pytest.fixture
def writes(monkeypatch):
    """The bytes of each write on a channel of this process."""
    written = []
    write = Channel._write

    def note(channel, frames):
        written.append(frames)
        write(channel, frames)

    monkeypatch.setattr(Channel, "_write", note)
    return written


@pytest.mark.processes
def test_the_lines_of_one_read_share_a_write_except_the_first(run, writes):
    assert run(publish, "--key", "jobs", "--lines", input=numbers(1, 1000)) == (0, "")
    assert [frames.count(BasicPublish.ID) for frames in writes if BasicPublish.ID in frames] == [1, 999]
    assert run(consume, "jobs", "--count", "1000") == (0, numbers(1, 1000))


@pytest.mark.processes
def test_a_publish_of_lines_does_not_load_the_kafka_client(url, queue):
    words = ["--key", queue, "--lines", "--url", url]
    program = f"""
import sys
from cli.rabbit.messages import publish
publish({words!r}, standalone_mode=False)
assert "minikafka.client.producer" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, input=b"", check=True)


@pytest.mark.processes
def test_messages_that_have_arrived_together_share_a_timer_and_an_acknowledgement(run, writes, monkeypatch):
    run(publish, "--key", "jobs", "--lines", input=numbers(1, 1000))
    call_at = asyncio.BaseEventLoop.call_at
    timers = create_autospec(call_at, side_effect=call_at)
    monkeypatch.setattr(asyncio.BaseEventLoop, "call_at", timers)
    assert run(consume, "jobs", "--count", "1000", "--timeout", "60") == (0, numbers(1, 1000))
    assert 0 < timers.call_count < 500
    assert 0 < sum(BasicAck.ID in frames for frames in writes) < 500
    assert run(purge, "jobs") == (0, "0 messages removed from 'jobs'\n")


@pytest.mark.processes
@pytest.mark.parametrize("count", [1, 100, 101, 150, 250])
def test_a_shared_acknowledgement_fetches_no_message_beyond_the_count(run, count):
    run(publish, "--key", "jobs", "--lines", input=numbers(1, 300))
    assert run(consume, "jobs", "--count", str(count)) == (0, numbers(1, count))
    _, output = run(get, "jobs", "--ack", "--json")
    following = json.loads(output)
    assert (following["payload"], following["redelivered"]) == (str(count + 1), False)


@pytest.mark.processes
def test_a_slow_output_holds_up_neither_acknowledgements_nor_the_event_loop(run, writes, monkeypatch):
    run(publish, "--key", "jobs", "--lines", input=numbers(1, 150))
    events = []

    def write_slowly(line):
        clock.monotonic.return_value += 1
        events.append("printed")
        asyncio.get_running_loop().call_soon(events.append, "loop")

    clock = Mock()
    clock.monotonic.return_value = 0
    monkeypatch.setattr("cli.rabbit.subscriber.time", clock)
    monkeypatch.setattr("cli.output.write_output", write_slowly)
    assert run(consume, "jobs", "--count", "150") == (0, "")
    assert events == ["printed", "loop"] * 150
    assert sum(BasicAck.ID in frames for frames in writes) > 50  # `--count` holds those of the last 100 messages
