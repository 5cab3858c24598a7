"""The parts of the guide "Move to the real servers" that need Apache Kafka and RabbitMQ 4.  test_guides.py has Redis."""

import shlex
from contextlib import closing

from tests.manual.readers import GuideReader, follow
from tests.manual.rig import ROOT
from tooling.processes.child import Child
from tooling.processes.kafka import java_command, kafka_broker
from tooling.processes.rabbit import RABBITMQ_4, START_DEADLINE_S, rabbitmq_server

GUIDE = ROOT / "docs/guides/real-servers.md"
MIRROR_MAKER = "org.apache.kafka.connect.mirror.MirrorMaker"


class MirrorMakerReader(GuideReader):
    def serve(self, command, shown):
        script, settings = command.split()
        assert script == "connect-mirror-maker.sh"
        words = java_command(MIRROR_MAKER, str(self.folder / settings), log_level="INFO")
        mirror_maker = Child("mirror-maker", words, self.folder / "mirror-maker.log")
        mirror_maker.start()
        self.peers.callback(mirror_maker.kill)
        mirror_maker.wait_ready(lambda: "MirrorCheckpointConnector-0" in mirror_maker.log.read_text(), START_DEADLINE_S)


def test_mirror_maker_moves_the_records_the_settings_and_a_finished_group(tmp_path):
    with kafka_broker("group.initial.rebalance.delay.ms=0") as real, closing(MirrorMakerReader(tmp_path)) as reader:
        reader.ports[19092] = real.port
        follow(GUIDE, reader, "beside kafka")


def test_a_shovel_moves_each_message(tmp_path):
    with rabbitmq_server(management=True, script=RABBITMQ_4) as real, closing(GuideReader(tmp_path)) as reader:
        reader.ports[15680] = real.management_port
        variables = [f"{name}={value}" for name, value in real.environment.items()]
        for tool in ("rabbitmqctl", "rabbitmq-plugins"):
            line = shlex.join(["env", *variables, str(RABBITMQ_4.with_name(tool))])
            reader.program(f"programs/{tool}", f'exec {line} "$@"')
        follow(GUIDE, reader, "beside rabbit")
