"""Our tables of the settings that Apache Kafka accepts and refuses, checked against its own KafkaConfig."""

from pathlib import Path

from minikafka.settings.options import OPTIONS
from minikafka.settings.topic_options import TOPIC_OPTIONS
from tests.minikafka.settings_asked import REFUSED, REFUSED_HERE, TAKEN, said
from tooling.processes.child import ROOT
from tooling.processes.kafka import tool

SOURCE = str(Path(__file__).with_name("Settings.java"))


def test_apache_kafka_takes_and_refuses_what_the_tables_say():
    expected = dict.fromkeys([*TAKEN, *REFUSED_HERE], "taken") | dict.fromkeys(REFUSED, "refused")
    files = ["\x1f".join(f"{name}={value}" for name, value in said(line).items()) for line in expected]
    answers = tool(SOURCE, stdin="".join(f"{file}\n" for file in files)).stdout.splitlines()
    assert dict(zip(expected, answers, strict=True)) == expected


def test_every_setting_in_the_jars_of_apache_kafka_is_known(tmp_path):
    def names_in(table):
        _heading, *rows = (tmp_path / table).read_text().splitlines()
        return {row.split("\t")[0] for row in rows}

    tool(str(ROOT / "tooling/processes/apache_kafka/Describe.java"), str(tmp_path))
    of_broker = names_in("broker-configs.tsv")
    of_topic = names_in("topic-configs.tsv")
    assert "log.retention.ms" in of_broker and "retention.ms" in of_topic
    assert of_broker - {option.name for option in OPTIONS.options} == set()
    assert of_topic - set(TOPIC_OPTIONS.options) == {"internal.segment.bytes"}  # that one is not public
