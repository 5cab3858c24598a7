"""A scenario of LOST_DISK for both users of Raft: one node is restored from a backup."""

import asyncio

from chaos.frame import wait_until
from chaos.lost_disk import replace_disk
from tests.contracts.scenarios import started_with_items

ELECTION_S = 5.0


async def an_older_copy_elects_a_node_that_lags(subject):
    """A restored node votes, so entries are lost.  The node that has them stops."""
    traffic = await started_with_items(subject)
    await subject.stop("n1")
    await traffic.until_taken()
    backup = subject.images()["n2"]
    await traffic.until_taken()
    await asyncio.sleep(1)
    for name in ("n2", "n3"):
        subject.world.kill(name)
    replace_disk(subject.world, "n2")
    subject.world.host("n2").disk.restore(backup)
    await subject.start("n1", "n2")
    await asyncio.sleep(ELECTION_S)
    subject.launch("n3")
    await wait_until("n3 to stop", lambda: not subject.runs("n3"), ELECTION_S)
    errors = [record.getMessage() for record in subject.log if record.levelname in ("ERROR", "CRITICAL")]
    assert errors == subject.said("is committed and cannot be replaced", "n3")
    assert (len(errors), subject.world.host("n3").exit_code) == (1, 1)
