"""Runs one stage on the learner's program.  If it fails, its folder stays as evidence."""

import asyncio
import shutil
import signal
from collections.abc import Callable
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple

from serving.open_files import allow_many_files

from . import tasks
from .cluster import Cluster, Options, Stage
from .failure import Failure
from .page import Page
from .report import report

WATCH_S = 0.1


class Verdict(NamedTuple):
    text: str
    passed_rules: list[str]
    evidence: Path | None  # the folder of a stage that has failed


def stages_of(subject: str) -> dict[str, Stage]:
    """Return the stages by their labels."""
    return dict(zip(tasks.titles(subject), import_module(f".{subject}", __package__).STAGES, strict=True))


async def run_stage(stage: Stage, options: Options, show_rule: Callable[[str], None]) -> Verdict:
    """Check a stage.  Raises CancelledError after SIGTERM or SIGHUP."""
    allow_many_files()  # the relays hold many connections during a network partition
    with ExitStack() as removal, ExitStack() as cleanup:
        removal.callback(shutil.rmtree, folder := Path(mkdtemp(prefix="mini-build-")), ignore_errors=True)
        cluster = Cluster(stage, options, folder, cleanup)
        try:
            return Verdict(await check_and_watch(stage, cluster, show_rule) or "", cluster.rules, None)
        except Failure as failure:
            removal.pop_all()
            for node in cluster.nodes:
                node.output.end()
            (folder / "log.txt").write_text(cluster.log.as_text(), encoding="utf-8")
            (folder / "run.html").write_text(Page(cluster, failure).html(), encoding="utf-8")
            passed = [rule for rule in dict.fromkeys(cluster.rules[1:]) if rule != cluster.rule]
            return Verdict(report(cluster, failure), passed, folder)


async def check_and_watch(stage: Stage, cluster: Cluster, show_rule: Callable[[str], None]) -> str | None:
    """Run the check of a stage, and meanwhile watch the processes.  Raises Failure."""

    async def check() -> str | None:
        await cluster.start(*cluster.all)
        return await stage.check(cluster)

    checking = asyncio.create_task(check())
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) == signal.SIG_DFL:
            asyncio.get_running_loop().add_signal_handler(number, checking.cancel)
    try:
        while not checking.done():
            show_rule(cluster.rule)
            await asyncio.wait([checking], timeout=WATCH_S)
            if not checking.done() and (broken := broken_node(cluster)):
                raise broken
        return checking.result()
    except Failure as failure:
        checking.cancel()
        cluster.log.add("failure", [] if failure.node is None else [failure.node], cluster.rule)
        await asyncio.sleep(WATCH_S)  # a crashing program closes its sockets before it prints why
        if broken := broken_node(cluster):
            failure.node, failure.details = broken.node, failure.details | broken.details
        raise
    finally:
        checking.cancel()
        await asyncio.gather(checking, return_exceptions=True)


def broken_node(cluster: Cluster) -> Failure | None:
    for node in cluster.nodes:
        if problem := node.problem():
            return Failure(node.index, problem=f"Node {node.index} {problem}")
    return None
