"""A write for which the last write wins, such as SET.  It must win over the earlier writes even if a clock is wrong.

An overwrite replaces all that its coordinator holds.  If that node has missed an earlier write, the two stay as siblings, and
reads show the one with the later timestamp.  With a clock that is behind, that is the earlier write.

    coordinator ── put "new", stamped 10:00 ──▶ an owner that has "old", stamped 10:05
    coordinator ◀── the context of "old" ────── that owner
    coordinator ── put "new" again, with that context ──▶ all owners          only then is the client answered

A write quorum includes an owner that has the earlier write, so one repetition is enough.  To read a quorum first would do the
same, but it would slow down every write.  A node of 0.16.0 or older never replies with a context.
"""

from functools import partial
from typing import Any

from ..errors import NoQuorum, Unavailable
from ..network.peers import Reply
from ..replica import Change, Hiding
from ..versions import join
from .write import Write

STILL_HIDDEN = "a write with a later timestamp hides this one, which could not be repeated; the write may still appear"


class Overwrite(Write):
    """The first attempt of an overwrite.

    _repetition    the change that also replaces the values that hide this write, or None if no owner has reported any
    """

    _repetition: Change | None = None

    def take(self, name: str, result: Any) -> None:
        """Count the vote of the node `name`, and note what hides the write there."""
        self.agreed.add(name)
        if result is not None:
            hiding = Hiding(*result)
            change = self._repetition or self.change
            context = join(change.context, hiding.context)
            self._repetition = change._replace(context=context, headers=change.headers + hiding.headers)

    def on_quorum(self) -> None:
        """Answer the client, or let a repetition of the write do that."""
        if self._repetition is None or self.reply is None:
            super().on_quorum()
        elif self.peers.now() >= self.deadline:  # this node was frozen, and would replace what was written meanwhile
            self.answer(NoQuorum(STILL_HIDDEN))
        else:
            reply = partial(_on_repeated, self.reply)
            self.reply = None
            preference = self.coordinator.preference(self.key, self.quorum)
            write = Write(self.coordinator, self.key, self.quorum, preference, reply, self.deadline)
            self.coordinator.begin_write(write, self._repetition)


def _on_repeated(reply: Reply, result: Any) -> None:
    """Pass on the result of a repetition.  Unavailable would say that nothing was written, but the first attempt was."""
    reply(NoQuorum(STILL_HIDDEN) if isinstance(result, Unavailable) else result)
