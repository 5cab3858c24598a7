"""A server whose settings were changed while it ran is in the state of one that was started with those values.

A server runs four times in virtual time.  Each run has the same clients, a start and two changes.  Only the values differ:

    run       start   first change   second change
    never     usual   usual          usual
    started   other   other          other
    changed   usual   usual          other
    back      usual   other          usual

Then its objects are compared, field by field.  A field depends on the settings if it differs between `never` and
`started`.  Such a field is *stale* if `changed` still has the value of `never`, or `back` still has that of `started`.

So the contract finds a value that was copied from a setting, and not updated.  It does not find a change that lacks an
action, such as an election.  All settings change at once, so the update for one may hide that another has none.

live_settings/NAME.py has LIVE_SETTINGS, with a `Case` for each way to change settings, or an `Exempt`.
"""

from dataclasses import replace
from fnmatch import fnmatchcase

import pytest

from chaos.planted import Change
from lb.pool import Pool
from miniredis.settings import listening
from tests.contracts.cases import Exempt
from tests.contracts.each_server import ROWS, declared, each_server

SEEDS = range(1, 11)
"""A moment or a counter may look stale by chance, some in half of the seeds.  So a field must be stale in all of them."""
STALE = (
    "These fields keep an old value after a change of the settings:\n\n{fields}\n\n"
    "Let the server update them.  If a field may stay as it is, excuse it: add its name and the reason to the `may_stay` "
    "of this case in {file}."
)
NEEDLESS = (
    "These excuses match no stale field any more: {patterns}.  Remove them from the `may_stay` of this case in {file}."
)


def cases_of(row):
    cases = declared(row, "LIVE_SETTINGS", "live_settings")
    return cases if isinstance(cases, dict) else {}


CASES = {f"{row.name}: {name}": case for row in ROWS for name, case in cases_of(row).items()}


def stale_fields(case, seed):
    """Return the stale fields of one seed, each with a text that says which run has kept which value."""
    usual, other = case.values()
    never = case.run(seed, usual, [usual, usual])
    started = case.run(seed, other, [other, other])
    changed = case.run(seed, usual, [usual, other])
    back = case.run(seed, usual, [other, usual])

    stale = {}
    for field, usual_value in never.items():
        other_value = started.get(field, usual_value)
        if other_value == usual_value:
            continue
        if field in changed and changed[field] == usual_value:
            stale[field] = f"is {usual_value!r:.60} after the change, and should be {other_value!r:.60}"
        elif field in back and back[field] == other_value:
            stale[field] = f"is {other_value!r:.60} after the change back, and should be {usual_value!r:.60}"
    return stale


def matches(pattern, field):
    return fnmatchcase(field.name, pattern) or fnmatchcase(field.path, pattern)


def judge(case, seed):
    """Return a report for each name of a stale field that has no excuse, and the excuses that match no stale field."""
    stale = stale_fields(case, seed)
    excuses = " ".join(case.may_stay).split()
    reports = {}
    for field, text in stale.items():
        if not any(matches(pattern, field) for pattern in excuses):
            reports.setdefault(field.name, f"{field.name} {text}\n    at {field.path}")
    needless = {pattern for pattern in excuses if not any(matches(pattern, field) for field in stale)}
    return reports, needless


def check(server, case):
    """Fail if a field is stale in all seeds and has no excuse, or if an excuse is not needed."""
    reports, needless = judge(case, SEEDS[0])
    for seed in SEEDS[1:]:
        if not reports:
            break
        stale_again, _ = judge(case, seed)
        reports = {name: report for name, report in reports.items() if name in stale_again}

    file = f"tests/contracts/live_settings/{server}.py"
    if reports:
        pytest.fail(STALE.format(fields="\n".join(reports.values()), file=file), pytrace=False)
    if needless:
        pytest.fail(NEEDLESS.format(patterns=", ".join(sorted(needless)), file=file), pytrace=False)


@each_server
def test_a_server_has_cases_or_a_reason_why_not(row):
    is_exempt = isinstance(declared(row, "LIVE_SETTINGS", "live_settings"), Exempt)
    assert cases_of(row) or is_exempt, f"tests/contracts/live_settings/{row.name}.py must declare LIVE_SETTINGS"


@pytest.mark.heavy
@pytest.mark.parametrize("name", CASES)
def test_a_changed_setting_acts_like_one_given_at_the_start(name):
    server, _, _ = name.partition(":")
    check(server, CASES[name])


@pytest.mark.heavy
def test_the_contract_names_the_stale_field_if_lb_keeps_its_old_breaker():
    keeps_breaker = Change(Pool._set_members, " or settings.breaker != before.breaker", "")
    message = r"(?s)CircuitBreaker\.failures is 5 after the change, and should be 7.*may_stay.*live_settings/lb\.py"
    with keeps_breaker.applied(), pytest.raises(pytest.fail.Exception, match=message):
        check("lb", CASES["lb: a reload changes tables"])


@pytest.mark.heavy
def test_the_contract_finds_the_stale_field_if_miniredis_ignores_a_new_keepalive():
    keeps_keepalive = Change(listening.follow, "listener.use_keepalive(changed.tcp_keepalive)", "None")
    with keeps_keepalive.applied():
        reports, _ = judge(CASES["redis: CONFIG SET"], SEEDS[0])
    assert "Listener.keepalive_seconds" in reports


@pytest.mark.heavy
def test_the_contract_names_an_excuse_that_lb_does_not_need():
    case = CASES["lb: a reload changes tables"]
    may_stay = case.may_stay | {"Pool.capacity": "a reload does update it"}
    with pytest.raises(pytest.fail.Exception, match=r"no stale field any more: Pool\.capacity\."):
        check("lb", replace(case, may_stay=may_stay))
