"""Routing by hand with `mini rabbit`, and the examples in the help of its client commands."""

import json
import shlex
import subprocess

import pytest
from click.testing import CliRunner

from cli.rabbit import WORDS, rabbit
from tooling.processes.child import free_port
from tooling.processes.rabbit import mini_rabbit

pytestmark = pytest.mark.processes

COMMANDS = {"rabbit": rabbit} | {name: word.load() for name, word in WORDS.items() if name != "rescue"}
STORED_AS_TEXT = {
    "name": "work",
    "vhost": "/",
    "durable": True,
    "auto_delete": False,
    "arguments": {"x-queue-type": "quorum", "x-delivery-limit": "3"},
}


@pytest.fixture
def run():
    """Types a line beside a new broker, and returns its output."""
    management = free_port()
    with mini_rabbit("--management-port", str(management), "--prometheus.tcp.port", "0") as broker:
        addresses = {"AMQP_URL": f"amqp://127.0.0.1:{broker.port}", "RABBITMQ_API": f"http://127.0.0.1:{management}"}

        def run(line, exit_code=0, stream="output", given=""):
            feeder, _, command = line.rpartition(" | ")
            fed = subprocess.check_output(feeder.split()) if feeder else given
            words = shlex.split(command.removeprefix("mini rabbit "))
            result = CliRunner().invoke(rabbit, words, input=fed, env=addresses)
            assert result.exit_code == exit_code, f"{line}: {result.output}"
            return getattr(result, stream)

        yield run


@pytest.mark.parametrize("name", [name for name, command in COMMANDS.items() if command.epilog])
def test_the_examples_of_a_help_run_in_their_order_on_a_new_broker(name, run):
    lines = COMMANDS[name].epilog.replace("\\\n", "").splitlines()
    examples = [line.strip() for line in lines if "mini rabbit" in line and "mini rabbit start" not in line]
    assert examples
    for example in examples:
        run(example)


def test_a_declaration_is_confirmed_on_stderr(run):
    confirmations = {
        "declare-queue w": "Declared queue w.\n",
        "declare-exchange x": "Declared exchange x.\n",
        "publish --declare --key new hello": "Declared queue new.\n",
        "bind w --exchange amq.fanout": "Bound queue w to exchange amq.fanout.\n",
        "bind w --exchange x --key k": "Bound queue w to exchange x with key k.\n",
    }
    assert {line: run(line, stream="stderr") for line in confirmations} == confirmations


def test_a_rejected_and_an_expired_message_reach_the_dead_letter_exchange(run):
    run("declare-exchange dead")
    run("declare-queue failed")
    run("bind failed --exchange dead --key mails")
    run("declare-queue mails --dead-letter-exchange dead")
    run("declare-queue brief --ttl-ms 0 --dead-letter-exchange '' --dead-letter-key failed")
    run("publish --key mails one")
    assert run("reject mails") == "one\n"
    run("publish --key brief two")
    letters = map(json.loads, run("consume failed --count 2 --timeout 30 --json").splitlines())
    reasons = {each["payload"]: each["properties"]["headers"]["x-first-death-reason"] for each in letters}
    assert reasons == {"one": "rejected", "two": "expired"}

    assert "has no message" in run("reject mails", exit_code=1)
    assert "PRECONDITION_FAILED" in run("declare-queue mails", exit_code=1)
    assert "NOT_FOUND" in run("bind mails --exchange none", exit_code=1)
    assert "'fan'" in run("declare-exchange news --type fan", exit_code=1)


def test_a_deleted_queue_can_be_declared_with_other_settings(run):
    run("publish --declare --key jobs one")
    assert run("delete-queue jobs", stream="stderr") == "Deleted queue jobs, with 1 message.\n"
    assert "NOT_FOUND" in run("delete-queue jobs", exit_code=1)
    run("delete-queue ''", exit_code=2)
    run("declare-queue jobs --ttl-ms 5")


def test_a_limit_is_sent_as_a_number_and_a_look_counts_toward_it(run):
    run("declare-queue work --argument x-queue-type=quorum --argument x-delivery-limit=1")
    run("declare-queue work --argument x-queue-type=quorum --argument x-delivery-limit:=1")
    run("publish --key work one")
    for _ in range(2):
        assert "delivery limit" in run("get work", stream="stderr")
    assert "has no message" in run("get work", exit_code=1)
    assert ":=" in run("declare-queue other --argument x-single-active-consumer=true", exit_code=1)


def test_a_delivery_limit_for_a_classic_queue_is_refused_with_the_argument_that_helps(run):
    declare = "declare-queue work --argument x-delivery-limit=2"
    advice = "--argument x-queue-type=quorum"
    assert run(declare, exit_code=1).endswith(f": add {advice}\n")
    run(f"{declare} {advice}")
    assert advice not in run("declare-queue other --argument x-max-length=few", exit_code=1)


def test_a_queue_that_has_its_limit_as_a_text_is_refused_with_advice(run):
    declare = "declare-queue work --argument x-queue-type=quorum --argument x-delivery-limit"
    run("import -", given=json.dumps({"queues": [STORED_AS_TEXT]}))
    assert "delete-queue" in run(f"{declare}=3", exit_code=1)
    assert "delete-queue" in run(f"{declare}:=3", exit_code=1)
    assert "received '4' but current is '3'" in run(f"{declare}=4", exit_code=1)


@pytest.mark.parametrize("count", [2, 150])
def test_consume_fetches_no_message_beyond_its_count(run, count):
    run("declare-queue work --argument x-queue-type=quorum --argument x-delivery-limit=0")
    run(f"seq {count + 2} | publish --key work --lines")
    assert len(run(f"consume work --count {count}").split()) == count
    assert run("get work --ack --count 9") == f"{count + 1}\n{count + 2}\n"


def test_a_full_queue_is_not_taken_for_a_missing_one(run):
    run("declare-queue small --argument x-max-length=2 --argument x-overflow=reject-publish")
    assert run("seq 3 | publish --key small --lines", exit_code=1).splitlines() == [
        "Messages: 2 confirmed, 0 refused, 1 unknown.",
        "Error: the broker did not confirm the message: a queue is full, or its node has failed; "
        "in the second case, the publish may still take effect",
    ]


@pytest.mark.parametrize(("target", "refused"), [("--key missing", 3), ("--exchange missing", 1)])
def test_lines_that_reach_no_queue_are_refused_and_not_unknown(run, target, refused):
    counts, error = run(f"seq 3 | publish {target} --lines", exit_code=1).splitlines()
    assert (counts, "take effect" in error) == (f"Messages: 0 confirmed, {refused} refused, 0 unknown.", False)
