"""Settings and rounds: what they measure, what they refuse, and that they leave nothing behind however they end."""

import asyncio
import json
import re
from unittest.mock import Mock

import pytest

from lab.members import WITHOUT_FAULTS
from lab.traffic import Traffic
from lab.traffic.catalog import CLIENTS, all_experiments, all_settings, client_of
from lab.traffic.client import Failed
from lab.traffic.snapshots import Holder, read_nodes
from serving.logs import ROOT
from tests.lab.traffic.toy_lab import in_toy_lab


async def inject_every_fault(harness):
    await harness.do("cut", "toy-1")
    await harness.do("pause", "toy-1")
    await harness.do("kill", "toy-2")
    await harness.hold(3, "All is broken.")


RESTORING = ["heal toy-1", "resume toy-1", "start toy-2"]


def test_both_results_of_an_experiment_are_kept_side_by_side(tmp_path):
    async def story(lab):
        await lab.play("fast")
        assert lab.traffic.status()["loops"][0]["as_promised"] is None
        last = await lab.play("safe")
        return last, json.loads(json.dumps(lab.traffic.status()))["loops"][0], lab.actions, lab.care

    last, experiment, actions, care = in_toy_lab(tmp_path, story, also=("refused", "are refused"))
    fast, safe = experiment["results"].values()
    assert (fast["value"], safe["value"], experiment["as_promised"]) == (30, 0, True)
    assert (fast["text"], last["text"]) == (
        "30 are lost, and 0 are refused.",
        f"0 are lost, and {safe['failed']} are refused.",
    )
    assert safe["failed"] > 10 and sum(count for _, count in fast["lost_at"]) == 30
    assert all(int(fast["fault_from"]) <= second <= fast["fault_to"] for second, _ in fast["lost_at"])
    assert (actions, care) == (["cut toy-1", "heal toy-1"] * 2, "fast")


def test_the_status_says_whether_a_round_or_the_steady_traffic_has_written_last(tmp_path):
    async def story(lab):
        async def after(verb):
            return (await lab.traffic.act(verb))["round_is_latest"]

        assert not await after("status")
        await lab.play("fast")
        assert await after("status")
        assert await after("stop")  # no traffic has run
        assert not await after("start")
        assert not await after("stop")

        await lab.traffic.act("start")
        await lab.begin("fast")
        assert await after("stop")
        await lab.until("done")
        assert await after("status")

    in_toy_lab(tmp_path, story)


def test_a_round_keeps_its_outage_and_three_snapshots_in_which_a_silent_node_is_unknown(tmp_path):
    async def read(node):
        await asyncio.sleep(100 if node["cut"] else 0)
        return Holder(node["name"], "", [])

    async def story(lab):
        await lab.play("fast")
        await lab.play("safe")
        return lab.traffic.status()["loops"][0]["results"].values()

    fast, safe = in_toy_lab(tmp_path, story, holders=lambda harness: read_nodes(harness.nodes()[:1], read))
    is_unknown = {moment: holders[-1]["copies"] is None for moment, holders in fast["snapshots"].items()}
    assert is_unknown == {"before": False, "during": True, "after": False}
    assert re.fullmatch(f"0+{'1' * fast['lost']}0+", fast["marked"])
    assert fast["longest_outage_s"] == 0 and safe["longest_outage_s"] > 3


def test_an_experiment_whose_results_are_equal_does_not_claim_its_lesson(tmp_path):
    async def story(lab):
        await lab.play("fast")
        await lab.play("safe")
        return lab.traffic.status()["loops"][0]["as_promised"]

    assert in_toy_lab(tmp_path, story, lambda harness: harness.hold(1, "Nothing happens.")) is False


def test_a_round_has_fresh_data_of_its_own_which_remove_deletes(tmp_path):
    async def story(lab):
        name = (await lab.traffic.act("start"))["name"]
        await lab.play("fast")
        first = set(lab.orders[f"{name}-round"])
        await lab.play("fast")
        assert first and first.isdisjoint(lab.orders[f"{name}-round"]) and lab.orders[name]
        status = await lab.traffic.act("remove")
        return lab.orders, status["round"], status["loops"][0]["results"]

    assert in_toy_lab(tmp_path, story) == ({}, None, {})


def test_a_cancelled_round_restores_all_nodes_and_the_setting_and_has_no_result(tmp_path):
    async def story(lab):
        await lab.begin("safe")
        await lab.until("fault")
        lab.actions.clear()
        assert lab.care == "safe"
        status = await lab.traffic.act("cancel")
        return status["round"]["phase"], status["loops"][0]["results"], lab.actions, lab.care

    assert in_toy_lab(tmp_path, story, inject_every_fault) == ("cancelled", {}, RESTORING, "fast")


def test_a_round_whose_fault_raises_an_error_restores_all_nodes_and_the_setting(tmp_path):
    async def fault(harness):
        await inject_every_fault(harness)
        raise Failed("it broke")

    async def story(lab):
        return (await lab.play("safe"))["text"].split("  ")[0], lab.actions[3:], lab.care

    assert in_toy_lab(tmp_path, story, fault) == ("The round has no result: it broke.", RESTORING, "fast")


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("method", "why"),
    [
        ("send", "the orders flow (no)"),
        ("apply", "the orders flow (a setting cannot be changed: no)"),
        ("read_back", "all orders"),
    ],
)
def test_a_round_without_evidence_has_no_result(tmp_path, method, why):
    async def story(lab):
        lab.errors[method] = Failed("no")
        return await lab.play("safe"), lab.traffic.status()["loops"][0]["results"]

    last, results = in_toy_lab(tmp_path, story)
    assert (last["phase"], results) == ("failed", {})
    assert f"timed out waiting until {why}" in last["text"]


WAITS = {
    "for some time": lambda harness: harness.hold(30, "It is cut off."),
    "for a condition": lambda harness: harness.until(lambda: False, "toy-2 has noticed"),
    "for a response": lambda harness: asyncio.Event().wait(),
}


@pytest.mark.parametrize("phase", ["prepare", "fault"])
@pytest.mark.parametrize("wait", WAITS)
def test_a_round_ends_at_once_if_somebody_else_causes_a_fault(tmp_path, wait, phase):
    async def story(lab):
        await lab.begin("fast")
        await lab.until(phase)
        await lab.act("kill", "toy-2")
        async with asyncio.timeout(0.5):
            return (await lab.until("failed"))["text"], lab.actions[-1]

    text, last_action = in_toy_lab(tmp_path, story, WAITS[wait])
    assert text.startswith("The round has no result: something else has happened to toy-2 during the round.")
    assert last_action == "start toy-2"


@pytest.mark.parametrize(
    ("is_cancelled", "words"),
    [(False, "something else has happened to toy-1"), (True, "Not all nodes are restored: toy-1 does not run.")],
)
def test_a_round_notices_a_fault_while_it_starts_another_node(tmp_path, is_cancelled, words):
    async def story(lab):
        lab.start_s = 2
        await lab.begin("fast")
        await lab.until("fault" if is_cancelled else "restore")
        async with asyncio.timeout(5), asyncio.TaskGroup() as tasks:
            tasks.create_task(lab.traffic.act("cancel" if is_cancelled else "status"))
            await asyncio.sleep(1)
            await lab.act("kill", "toy-1")
            return (await lab.until("failed", "cancelled"))["text"]

    assert words in in_toy_lab(tmp_path, story, inject_every_fault)


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_round_starts_the_commands_that_have_died_in_it_and_names_those_that_stay_dead(tmp_path, is_cancelled):
    crashed = {"state": "stopped", "pid": None, "exit_code": 1}

    async def story(lab):
        names = ("worker", "mailer", "killed", "step", "earlier")
        own = {name: lab.rows[0] | {"name": name, "server": name, "role": "command"} for name in names}
        lab.rows += own.values()
        lab.broken.add("mailer")
        own["earlier"] |= crashed
        await lab.begin("fast")
        await lab.until("fault")
        own["worker"] |= crashed
        own["mailer"] |= crashed
        own["step"] |= {"state": "done", "pid": None, "exit_code": 0}
        await lab.act("kill", "killed")
        if is_cancelled:
            await lab.traffic.act("cancel")
        await lab.until("done", "cancelled")
        (experiment,) = lab.traffic.status()["loops"]
        return experiment["unfinished" if is_cancelled else "results"]["fast"]["text"], lab.actions[-2:]

    text, actions = in_toy_lab(tmp_path, story)
    assert actions == ["heal toy-1", "start worker mailer"]
    assert text.endswith("and started again: worker.  Ended during the round, and could not be started again: mailer.")


def test_a_lab_that_ends_in_a_round_puts_the_setting_back_and_waits_for_no_node(tmp_path):
    async def story(lab):
        await lab.begin("safe")
        await lab.until("fault")
        lab.is_ending, lab.rows[0]["cut"], lab.rows[1]["state"] = True, False, "starting"
        async with asyncio.timeout(1):
            await lab.traffic.close()
        return lab.care

    assert in_toy_lab(tmp_path, story) == "fast"


def test_a_round_is_refused_with_the_reason(tmp_path):
    async def story(lab):
        async def refusal():
            answer = await lab.begin("fast")
            assert not answer["ok"] and answer["text"].endswith(answer["traffic"]["loops"][0]["obstacle"])
            return answer["text"].removeprefix("the experiment toy-care cannot run now: ")

        await lab.act("pause", "toy-2")
        reasons = [await refusal()]
        await lab.act("resume", "toy-2")
        await lab.traffic.act("start", knobs={"care": "safe"})
        reasons.append(await refusal())
        await lab.traffic.act("stop")
        await lab.begin("safe")
        reasons += [await refusal(), (await lab.traffic.answer("start", {"knobs": {"care": "safe"}}))["text"]]
        await lab.traffic.act("cancel")
        lab.rows.clear()
        return [*reasons, await refusal()]

    assert in_toy_lab(tmp_path, story) == [
        "toy-2 is paused",
        "the traffic has changed the setting care for the whole server",
        "a round of toy-care runs",
        "no setting can be changed while a round runs",
        "toy is not in this lab",
    ]


@pytest.mark.parametrize(
    ("verb", "details", "text"),
    [
        ("round", {}, "no experiment is called None; there is toy-care"),
        ("round", {"loop": ["toy-care"]}, "no experiment is called ['toy-care']; there is toy-care"),
        ("round", {"loop": "toy-care", "position": 1}, "the experiment toy-care has no value 1; it has fast, safe"),
        ("start", {"knobs": {"car": "safe"}}, "no setting is called 'car'; there is care"),
        ("start", {"knobs": {"care": []}}, "the setting care has no value []; it has fast, safe"),
        ("start", {"knobs": "care"}, 'give the settings by their names, as in {"acks": "1"}'),
        ("stop", {"knobs": {}}, "the traffic's stop takes no 'knobs'"),
        ("cancel", {}, "no round runs"),
    ],
)
def test_a_bad_request_gets_a_clear_error_and_starts_nothing(tmp_path, verb, details, text):
    answer = in_toy_lab(tmp_path, lambda lab: lab.traffic.answer(verb, details))
    assert (answer["ok"], answer["text"], answer["traffic"]["running"], answer["traffic"]["round"]) == (
        False,
        text,
        False,
        None,
    )


def test_a_setting_lasts_until_the_traffic_stops_or_gets_other_settings(tmp_path):
    async def story(lab):
        async def after(verb, **details):
            value = (await lab.traffic.act(verb, **details))["knobs"][0]["position"]
            await asyncio.sleep(1)
            assert lab.care == value
            return value

        safe = {"care": "safe"}
        steps = [("start", {}), ("start", {"knobs": safe}), ("start", {}), ("start", {"knobs": {}})]
        steps += [("start", {"knobs": safe}), ("stop", {}), ("start", {})]
        return [await after(verb, **details) for verb, details in steps]

    assert in_toy_lab(tmp_path, story) == ["fast", "safe", "safe", "fast", "safe", "fast", "fast"]


def test_a_setting_that_cannot_be_put_back_is_reported_and_the_next_stop_tries_again(tmp_path):
    async def story(lab):
        await lab.traffic.act("start", knobs={"care": "safe"})
        await asyncio.sleep(1)
        lab.errors["apply"] = Failed("no")
        text = (await lab.traffic.answer("stop"))["text"]
        lab.errors.clear()
        await lab.traffic.act("stop")
        return text.partition(";")[0], lab.care

    assert in_toy_lab(tmp_path, story) == ("a setting is not yet restored in toy (no)", "fast")


# -- the real tables --------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("name", "server", "needed"),
    [
        ("kafka-acks", "kafka", 3),
        ("kafka-min-isr", "kafka", 3),
        ("kafka-idempotence", "kafka", 2),
        ("kv-siblings", "kv", 4),
        ("kv-quorum", "kv", 4),
        ("lb-retries", "demo", 2),
    ],
)
def test_an_experiment_is_refused_if_its_cluster_is_too_small(tmp_path, name, server, needed):
    def obstacle(size):
        servers = ["lb", *[server] * size]
        rows = [{"name": each, "server": each, "state": "running", "pid": 1, **WITHOUT_FAULTS} for each in servers]
        experiments = Traffic(tmp_path, lambda: rows).status()["loops"]
        return next(experiment["obstacle"] for experiment in experiments if experiment["name"] == name)

    assert obstacle(needed - 1) == f"it needs {needed} nodes of {server}, and this lab has {needed - 1}"
    assert obstacle(needed) == ""


def test_each_setting_has_its_own_name_one_experiment_and_a_row_in_the_manual():
    declared = {setting for server in CLIENTS for setting in client_of(server).SETTINGS}
    assert declared == set(all_settings().values()) == {experiment.setting for experiment in all_experiments().values()}
    manual = (ROOT / "docs/traffic.md").read_text().splitlines()
    for experiment in all_experiments().values():
        setting = experiment.setting
        assert {setting.default, *experiment.values} <= set(setting.values) and setting in client_of(
            setting.server
        ).SETTINGS
        assert any(line.startswith(f"| `{experiment.name}` |") and f"`{setting.name}`" in line for line in manual), (
            experiment.name
        )


@pytest.mark.parametrize("name", all_experiments())
def test_each_experiment_links_to_a_heading_of_a_chapter(name):
    file, anchor = all_experiments()[name].chapter.split("#")
    headings = re.findall(r"(?m)^#+ (.*)", (ROOT / file).read_text())
    assert anchor in [re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings]


def test_the_status_of_all_experiments_asks_the_lab_only_once(tmp_path):
    """Each open dashboard asks for it several times a second, on the loop that carries the relays."""
    rows = Mock(return_value=[])
    assert len(Traffic(tmp_path, rows).status()["loops"]) > 1
    assert rows.call_count == 1
