"""The Java consumer with group.protocol=consumer (KIP-848), and kafka-consumer-groups.sh for its group."""

from pathlib import Path

import pytest

from tests.clients import programs
from tests.clients.rig import table


@pytest.mark.parametrize(("brokers", "copies"), [("kafka", "1"), ("three", "3")])
def test_members_share_a_topic_and_commit_in_a_transaction(request, brokers: str, copies: str):
    kafka = request.getfixturevalue(brokers)
    printed = programs.java_source(str(Path(__file__).with_name("ConsumerProtocol.java")), kafka.bootstrap, copies)
    assert printed[0] == "[new, new] Consumer Stable 2"
    assert printed[2:] == printed[:2]
    assert ["protocol", "Consumer", "Empty"] in table(programs.consumer_groups(kafka, "--list", "--type", "--state"))
    described = table(programs.consumer_groups(kafka, "--describe", "--group", "protocol"))
    assert sorted(row[2] for row in described) == ["0", "1", "2", "3"]
    assert "successful" in programs.consumer_groups(kafka, "--delete", "--group", "protocol")[0]
