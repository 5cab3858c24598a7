"""The rules of `explore()`, without any process: which requests are steps, which trials follow, and how jobs are judged."""

from collections import Counter

import pytest

from mini_infra.testing.chaos.exploring.learning import Idle, Records, learn
from mini_infra.testing.chaos.exploring.table import Exploration, cell
from mini_infra.testing.chaos.exploring.trials import (
    Finding,
    Guarantee,
    Run,
    Trial,
    Verdict,
    accepted_by,
    chosen_by,
    follow,
    has_peer,
    judge,
    matching,
    plan,
)
from mini_infra.testing.chaos.moments import When
from mini_infra.testing.chaos.steps import Aim, Fault, Outcome, Request, Role, Sighting, Step


def seen(verb, key, outcome=Outcome.CHANGED, role=Role.WRITE):
    return Sighting("worker", "redis", False, When.AFTER, Request.of(role, verb, key), outcome)


def names(first, second, idle=()):
    return [step.name for step in learn(first, second, Idle(idle, idle)).steps]


def test_a_step_is_named_by_what_all_its_jobs_share():
    def run(job, word):
        return [seen("SET", f"seen:{job}"), seen("RPUSH", "stage1"), seen("RPUSH", "stage2"), seen("DEL", word)]

    assert names(run(1, "ann"), run(2, "bob")) == ["SET seen:*", "RPUSH stage1", "RPUSH stage2", "DEL"]


def test_a_write_of_one_run_is_no_step_but_is_told():
    usual = seen("SET", "seen:1")
    steps, strays = learn([usual, seen("SET", "version")], [usual], Idle([], []))
    assert ([step.name for step in steps], strays) == (["SET seen:*"], ["worker: SET version"])


def test_what_an_idle_worker_sends_is_a_step_only_with_another_response():
    idle = [seen("PUBLISH", "beat"), seen("script", "q", Outcome.EMPTY), seen("LINDEX", "a", Outcome.EMPTY, Role.READ)]
    reads = [seen("LINDEX", "a", Outcome.DATA, Role.READ), seen("GET", "price", Outcome.DATA, Role.READ)]
    run = [*idle, seen("script", "q", Outcome.DATA), *reads, seen("BLPOP", "b", Outcome.EMPTY, Role.TAKE)]
    script, read = learn(run, run, Idle(idle, idle)).steps
    assert [(each.name, each.hands_job) for each in (script, read)] == [("script q", True), ("LINDEX a", True)]
    assert [script.matches(each) for each in run].count(True) == 1


@pytest.mark.parametrize("is_at_start", [False, True])
def test_a_late_acknowledgement_and_a_write_at_the_start_are_not_idle(is_at_start):
    run = [seen("LREM", "busy")]
    assert len(learn(run, run, Idle(run, []) if is_at_start else Idle([], run)).steps) == 1


def backlog(**counts):
    return Counter({("redis", name): count for name, count in counts.items()})


def test_a_key_that_grows_without_faults_holds_no_waiting_work():
    records = Records(backlog(stage2=2, bindings=1), backlog(stage2=4, bindings=1, results7=1))
    now = backlog(stage1=1, stage2=9, bindings=2, results8=1)
    assert records.without(now) == backlog(stage1=1, bindings=2)


DELIVER = Step("worker", "rabbit", "deliver jobs", frozenset(), hands_job=True, has_request=False)
ACK = Step("worker", "rabbit", "ack jobs", frozenset())
INSERT = Step("worker", "postgres", "INSERT INTO t", frozenset(), by_child=True)
TRIALS = plan([DELIVER, INSERT, ACK], ["worker"], ["rabbit"])


def test_each_step_gets_the_faults_that_apply_to_it():
    trials = chosen_by("*", TRIALS)
    faults = {step: [each.fault.value for each in trials if each.step == step] for step in (DELIVER, INSERT, ACK)}
    usual = ["kill before", "kill after", "reset before", "response lost"]
    assert faults == {
        DELIVER: ["kill after", "response lost"],
        INSERT: [*usual, "child killed before", "child killed after", "stall", "graceful stop"],
        ACK: usual,
    }
    assert [each.name for each in trials if not each.step] == ["restart while idle", "outage of rabbit"]


def test_a_name_chooses_a_batch_only_if_it_fits_no_trial_with_one_job():
    assert [each.name for each in chosen_by("kill after ack*", TRIALS)] == ["worker: kill after ack jobs"]
    assert [(each.fault.value, each.step, each.batch_at) for each in chosen_by("* in a batch", TRIALS)] == [
        ("stall", INSERT, INSERT),
        ("graceful stop", INSERT, INSERT),
        ("reset before", INSERT, INSERT),
        ("kill after", INSERT, INSERT),
        ("kill after", ACK, INSERT),
    ]


@pytest.mark.parametrize(
    ("name", "faults"),
    [
        ("graceful stop", {"graceful stop"}),
        ("kill before INSERT INTO t", {"stall", "kill after"}),
        ("response lost ack jobs", {"reset before"}),
        ("stall in a batch", {"stall"}),
        ("outage of rabbit", set()),
    ],
)
def test_accept_covers_the_same_kind_of_fault_in_a_batch(name, faults):
    assert {each.fault.value for each in accepted_by(name, TRIALS) if each.batch_at} == faults


@pytest.mark.parametrize(
    ("fault", "step", "due_at"), [(Fault.STOP, 0, 3), (Fault.KILL_AFTER, 0, 4), (Fault.KILL_AFTER, 1, 6)]
)
def test_a_fault_in_a_batch_spares_the_held_job(fault, step, due_at):
    responses = [seen("RPUSH", "done"), seen("LREM", "busy")]
    steps = learn(responses, responses, Idle([], [])).steps
    job = [response._replace(when=when) for response in responses for when in When]
    aim = Aim.at_next_job(steps[step], fault, steps[0])
    assert [aim.is_due(each) for each in job[1:] + job].index(True) == due_at


def test_a_second_worker_is_tried_only_if_the_test_asks():
    assert ["second_worker=True" in each.why_not for each in chosen_by("* worker", TRIALS)] == [True, True]
    asked = plan([DELIVER, INSERT, ACK], ["worker"], [], {"worker": ACK})
    assert [(each.step, each.why_not) for each in chosen_by("* worker", asked)] == [(ACK, ""), (ACK, "")]
    assert [each.step for each in chosen_by("slow claim", asked)] == [INSERT]


@pytest.mark.parametrize("ended_in_kill", [False, True])
def test_an_accepted_kill_covers_a_stop_in_a_batch_only_if_that_ends_in_a_kill(ended_in_kill):
    [stop] = matching("graceful stop in a batch", TRIALS)
    accepted = accepted_by("kill after deliver jobs", TRIALS)
    assert Run(stop, ended_in_kill=ended_in_kill).is_among(accepted) is ended_in_kill


@pytest.mark.parametrize(("shared", "expected"), [([DELIVER, INSERT], True), ([DELIVER], False), ([INSERT], False)])
def test_a_peer_has_the_same_queue_and_the_same_write(shared, expected):
    assert has_peer(INSERT, [DELIVER, INSERT, *(each._replace(worker="other") for each in shared)]) is expected


def test_without_a_service_the_stall_is_not_tried_and_says_why():
    [stall] = matching("stall", plan([DELIVER, ACK], ["worker"], []))
    assert stall.why_not == "a job writes to no relayed database or service"


def test_a_star_in_a_name_is_a_wildcard_only_if_no_trial_has_that_name():
    trials = plan([ACK._replace(name=name) for name in ("SET a:*", "SET a:* NX")], ["worker"], [])
    assert [each.name for each in matching("kill after SET a:*", trials)] == ["worker: kill after SET a:*"]
    assert len(matching("worker: kill * NX", trials)) == 2


TRIAL = Trial(Fault.KILL_AFTER, "worker", ACK, ACK.name)
HELD = backlog(busy=1)


@pytest.mark.parametrize(
    ("effects", "state", "exactly_once", "at_least_once", "at_most_once"),
    [
        (1, {}, "ok", "ok", "ok"),
        (0, {}, "LOST", "LOST", "ok"),
        (2, {}, "DUPLICATED", "ok", "DUPLICATED"),
        (1, {"is_stuck": True}, "STUCK", "STUCK", "STUCK"),
        (1, {"is_hit": False}, "not hit", "not hit", "not hit"),
        (0, {"sent": ()}, "ok", "ok", "ok"),
        (0, {"sent": (), "delivered": {7}}, "undecided", "undecided", "ok"),
        (1, {"sent": (), "delivered": {7}}, "ok", "ok", "ok"),
        (1, {"is_hit": False, "why_not": "no batch"}, "not tried", "not tried", "not tried"),
        (2, {"sent": ()}, "DUPLICATED", "ok", "DUPLICATED"),
        (0, {"left": HELD}, "undecided", "undecided", "ok"),
        (1, {"left": HELD}, "undecided", "ok", "undecided"),
    ],
)
def test_the_verdict(effects, state, exactly_once, at_least_once, at_most_once):
    state = {"is_hit": True, "sent": [7], **state}
    facts = Counter({7: effects}), state.pop("sent")
    findings = [judge(Run(TRIAL, [7], **state), guarantee, *facts).finding.value for guarantee in Guarantee]
    assert findings == [exactly_once, at_least_once, at_most_once]


@pytest.mark.parametrize(
    ("effects", "state", "finding"),
    [
        (1, {}, "ok"),
        (0, {}, "accepted"),
        (0, {"left": HELD}, "accepted"),
        (2, {}, "DUPLICATED"),
        (1, {"is_stuck": True}, "STUCK"),
        (1, {"is_hit": False}, "not hit"),
    ],
)
def test_accept_excuses_only_a_job_that_is_lost_or_waits(effects, state, finding):
    run = Run(TRIAL, [7], **{"is_hit": True, **state})
    assert judge(run, Guarantee.EXACTLY_ONCE, Counter({7: effects}), [7], is_accepted=True).finding.value == finding


def test_a_job_whose_send_has_failed_is_shown():
    verdict = judge(Run(TRIAL, [7, 8], is_hit=True), Guarantee.EXACTLY_ONCE, Counter([8]), [8])
    assert cell(verdict) == "ok (send failed for job 7)"


@pytest.mark.parametrize("finding", Finding)
def test_what_each_verdict_means_for_the_test(finding):
    result = Exploration({TRIAL: Verdict(finding)})
    assert result.has_failed == (finding.value in ("LOST", "DUPLICATED", "STUCK"))
    assert result.is_inconclusive == (finding.value in ("undecided", "not hit"))


def test_waiting_work_is_followed_from_key_to_key_and_belongs_to_no_trial_that_left_none():
    moved, stayed, clean = runs = [Run(TRIAL, left=each) for each in (backlog(busy=1), backlog(failed=1), backlog())]
    follow(runs, backlog(busy=1, failed=1), backlog(retry=1, failed=1), in_trial=True)
    assert (moved.left, stayed.left, clean.left) == (backlog(retry=1), backlog(failed=1), backlog())
    moved.may_have_left = True
    follow(runs, backlog(retry=1, failed=1), backlog(failed=1), in_trial=False)  # the worker has it in memory
    assert not moved.left
    follow(runs, backlog(failed=1), backlog(busy=1, failed=1), in_trial=False)
    assert (moved.left, clean.left) == (backlog(busy=1), backlog())


def test_a_report_has_the_table_and_how_to_repeat_each_failure():
    trials = chosen_by("*", plan([DELIVER, ACK], ["worker"], []))
    verdicts = dict.fromkeys(trials, Verdict(Finding.OK))
    verdicts[TRIAL] = Verdict(Finding.LOST, 7, "It is gone.")
    verdicts[trials[0]] = Verdict(Finding.ACCEPTED, 5, remark="lost")
    verdicts[trials[6]] = Verdict(Finding.NOT_TRIED, why="no service")
    result = Exploration(verdicts, {TRIAL: ["worker | \x1b[31mpaid\x1b[0m\x07"]})
    assert result.text(lambda name: f"try {name!r}").splitlines() == [
        "6 ok, 1 LOST, 1 accepted, 1 not tried in 0 s",
        "",
        "worker         kill before   kill after              reset before   response lost",
        "deliver jobs   -             lost job 5 (accepted)   -              ok",
        "ack jobs       ok            LOST job 7              ok             ok",
        "",
        "worker: stall                       not tried: no service",
        "worker: graceful stop at ack jobs   ok",
        "restart while idle                  ok",
        "",
        "LOST job 7: worker: kill after ack jobs",
        "  It is gone.",
        "  worker | paid",
        "  Repeat it: try 'worker: kill after ack jobs'",
    ]
