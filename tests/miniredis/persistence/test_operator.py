"""Whatever an operator does, no acknowledged write is lost without an order, and a restore restores (operator_model.py)."""

import logging

import pytest

from chaos.planted import Change
from miniredis.persistence.files import FilePersistence
from miniredis.persistence.log_owner import LogOwner
from miniredis.persistence.pairing import Pairing
from miniredis.process.machine import Machine
from tests.effort import THOROUGH
from tests.miniredis.persistence.operator_model import Operator, Violation

pytestmark = pytest.mark.heavy

STEPS = 60
SEEDS = 5000 if THOROUGH else 100

# fmt: off
BUGS = {
    "a passing disk error switches the crash log off for good": Change(
        LogOwner.abandon_file, "self.log.abandon_file()",
        "self.settings.appendonly = False\nself.engine.propagate_to = None\nself.log.switch_off()"),
    "a plain stop deletes a crash log that was switched off": Change(
        FilePersistence.prepare_stop, "case Ending.DROP_CRASH_LOG if pairing.has_crash_log:",
        "case Ending.DROP_CRASH_LOG | Ending.PREFER_SNAPSHOT if pairing.has_crash_log and (\n"
        "    ending(options, facts) is Ending.DROP_CRASH_LOG or not log.is_on):"),
    "a copied snapshot hides later writes": Change(Pairing.note_write, "self.write_note(self.note())", "pass"),
    "the server saves over a restore": Change(
        FilePersistence._note_writes, "self._pairing.note_write()",
        "self._pairing.note_write()\nself.state.save_scheduled |= self._pairing._has_unread_snapshot()"),
    "an old log undoes a restore": Change(Pairing._set_old_logs_aside, "log.set_aside()", "pass"),
    "CONFIG REWRITE makes the crash log a lasting one": Change(
        Machine.rewrite_config, "text += KEEP_CRASH_LOG", 'self.settings.set({"appendonly": "yes"})'),
    "CONFIG REWRITE saves a crash log as appendonly yes": Change(
        Machine.rewrite_config, "text += KEEP_CRASH_LOG", r'text += "appendonly yes\n"'),
    "CONFIG REWRITE forgets the crash log": Change(Machine.rewrite_config, "text += KEEP_CRASH_LOG", "pass"),
    "the saved file leads to the neighbour's log": Change(
        LogOwner._take_usual_name, "pairing.names.make_usual(old_folder.prefix)", "pass"),
}
# fmt: on
FIRST_SEEDS = dict(zip(BUGS, (162, 72, 0, 4, 11, 5, 36, 77, 8), strict=True))
"""A seed that catches each bug.  After a change of the operator, the search goes on from there."""


@pytest.fixture(autouse=True)
def quiet(caplog):
    """The story of a failed seed says more than the warnings of its server."""
    caplog.set_level(logging.CRITICAL, "miniredis")


@pytest.mark.parametrize("first", range(0, SEEDS, 50))
async def test_only_an_order_loses_a_write_and_a_restore_gives_the_backup(tmp_path, first):
    for seed in range(first, first + 50):
        operator = Operator(seed, tmp_path / "redis.conf")
        await operator.play(STEPS)
        assert len(operator.story) > STEPS / 2


@pytest.mark.parametrize("bug", BUGS)
async def test_the_operator_notices_a_planted_bug(tmp_path, bug):
    with BUGS[bug].applied(), pytest.raises(Violation):
        for seed in range(FIRST_SEEDS[bug], 2000):
            await Operator(seed, tmp_path / "redis.conf").play(STEPS)
