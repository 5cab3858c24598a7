"""`mini experiment` and `--set` against a real balancer.

The tests of the dashboard run every experiment.
"""

import json

import pytest
from click.testing import CliRunner

from cli.main import main
from lab import control
from tests.lab.traffic.rig import RealLab
from tests.waiting import until

pytestmark = pytest.mark.processes


@pytest.fixture
def lab(tmp_path):
    lab = RealLab(tmp_path)
    try:
        lab.mini("up -d lb --port=lb=0 --port=demo=0")
        yield lab
    finally:
        if control.is_held(lab.data):
            lab.mini("down")


def experiment(lab, *words):
    return CliRunner().invoke(main, ["experiment", *words, "--data", str(lab.data)])


def test_an_experiment_differs_as_promised_beside_the_steady_traffic_and_the_lab_can_end_in_a_round(lab):
    config = (lab.data / "lb/lb.toml").read_bytes()
    assert "lb-retries" in experiment(lab).stdout and "retries" in lab.traffic("settings").stdout
    assert "kafka is not in this lab" in experiment(lab, "kafka-acks").stderr
    assert "there is kafka-acks" in experiment(lab, "acks").stderr
    assert "is not NAME=VALUE" in lab.traffic("start --set retries").stderr
    assert "The setting retries is off." in lab.traffic("start --set retries=off").stdout

    result = experiment(lab, "lb-retries")
    assert (result.exit_code, "\n  0 users see an error, and" in result.stdout) == (0, True), result.output
    results = next(each["results"] for each in json.loads(experiment(lab, "--json").stdout) if each["results"])
    assert results["off"]["value"] > results["on"]["value"] == 0
    assert {row["state"] for row in lab.ask("ps")["servers"]} == {"running"}
    assert (lab.data / "lb/lb.toml").read_bytes() == config
    assert "lb: This server stores no orders" in lab.traffic("check").stdout

    assert control.ask(lab.data, "traffic", "round", loop="lb-retries", position="on")["ok"]
    until(lambda: lab.ask("traffic", "status")["traffic"]["round"]["phase"] != "prepare", 60)
    lab.mini("down")
    assert not control.is_held(lab.data)
