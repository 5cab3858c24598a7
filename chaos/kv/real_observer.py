"""Watches the `/stats` of real nodes, and puts on the timeline how they react to faults: by gossip, and with hints."""

import asyncio
from collections.abc import Mapping, Sequence

from chaos import timeline
from chaos.kv.nemesis import Harness
from tooling.plurals import listed

POLL_S = 0.4


async def observe(harness: Harness, names: Sequence[str]) -> None:
    """Tell each change, until the task is cancelled."""
    last_view = agreed_view(names, dict.fromkeys(names, names))
    had_hints = False
    while True:
        await asyncio.sleep(POLL_S)
        answers = await asyncio.gather(*map(harness.stats, names))
        stats = {name: answer for name, answer in zip(names, answers, strict=True) if answer}

        view = agreed_view(names, {name: each["up"] for name, each in stats.items()})
        if view and view != last_view:
            timeline.reaction(view)
            last_view = view

        has_hints = any(each["hints"] for each in stats.values())
        if has_hints and not had_hints:
            timeline.reaction("fallback nodes take writes for the missing owners, as hints")
        had_hints = has_hints


def agreed_view(names: Sequence[str], up_by_node: Mapping[str, Sequence[str]]) -> str:
    """Return a sentence that says who counts as up, or an empty text while nodes that see each other disagree."""
    groups = {tuple(up) for up in up_by_node.values()}
    if not groups or any(tuple(up_by_node.get(name, ())) != group for group in groups for name in group):
        return ""
    if len(groups) > 1:
        return "gossip: each side has marked the other as down"
    down = [name for name in names if name not in up_by_node]
    return f"gossip: the others have marked {listed(down)} as down" if down else "gossip: all nodes are up again"
