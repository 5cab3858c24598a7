"""kafka-reassign-partitions.sh"""

import json
from pathlib import Path

from tests.clients import programs
from tests.waiting import until
from tooling.processes.kafka import Kafka


def test_a_plan_is_generated_throttled_listed_cancelled_sped_up_and_verified(three: Kafka, topic: str, tmp_path: Path):
    def run(*arguments: str) -> list[str]:
        return programs.reassign_partitions(three, *arguments, "--reassignment-json-file", str(tmp_path / "plan.json"))

    def moving() -> list[str]:
        return programs.reassign_partitions(three, "--list")

    programs.topics(
        three, "--create", "--topic", topic, "--replica-assignment", "1", "--config", "min.insync.replicas=1"
    )
    programs.producer_performance(three, topic, 5000)
    (tmp_path / "topics.json").write_text(json.dumps({"version": 1, "topics": [{"topic": topic}]}))
    wanted = ("--topics-to-move-json-file", str(tmp_path / "topics.json"), "--broker-list", "2")
    (tmp_path / "plan.json").write_text(programs.reassign_partitions(three, "--generate", *wanted)[-1])

    # At ten bytes a second, the move stays under way until it is cancelled.
    assert run("--execute", "--throttle", "10")[-1] == f"Successfully started partition reassignment for {topic}-0"
    assert moving()[1:] == [f"{topic}-0: replicas: 2,1. adding: 2. removing: 1."]
    assert f"Reassignment of partition {topic}-0 is still in progress." in run("--verify")
    assert f"Successfully cancelled partition reassignment for: {topic}-0" in run("--cancel")
    assert moving() == ["No partition reassignments found."]

    # The same plan again with --additional changes only the rate.
    run("--execute", "--throttle", "10")
    run("--execute", "--additional", "--throttle", "100000000")
    until(lambda: len(moving()) == 1)
    assert f"Reassignment of partition {topic}-0 is completed." in run("--verify")
    assert "throttled" not in "".join(programs.configs(three, "--describe", "--entity-type", "brokers"))
    assert "throttled" not in "".join(programs.configs(three, "--describe", "--topic", topic))
    assert programs.get_offsets(three, "--topic", topic) == [f"{topic}:0:5000"]
