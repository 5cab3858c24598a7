"""`mini learn raft`: an election and the repair of a log, played in the terminal.  `mini learn kafka`: a failover.
`mini learn balancing`: the algorithms of the load balancer, side by side.  `hashing`, `quorums`, `siblings`: Dynamo.

The Raft lesson has four scenes, and each names its sections of the paper.  The servers are those of raft/.  The seed
decides which of them leads and how long each message takes, so a test can compare the output of one seed line by line.

[R] is Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", extended version, 2014; [T] is Ongaro's
thesis, 2014.
"""

import textwrap
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.words import Group
from raft.ready import Role

if TYPE_CHECKING:
    from learn.raft import WIDTH, Line, Stage
else:
    from mini_infra.learn.raft import WIDTH, Line, Stage

PAUSE_S = (0.02, 1.2)  # between two lines, at speed 1


def leader_of(stage: Stage, among: set[int]) -> int | None:
    """Return the leader among these servers, or None."""
    return next((id for id in sorted(among) if stage.nodes[id].role is Role.LEADER), None)


def perform(seed: int) -> Iterator[Line]:
    """Yield the lines of all four scenes."""
    stage, shown = Stage(seed), 0
    for scene in (election, replication, cut_off, repair):
        scene(stage)
        yield from stage.lines[shown:]
        shown = len(stage.lines)


def election(stage: Stage) -> None:
    stage.tell(
        "1  A leader is elected                                      [R] §5.2, [T] §9.6",
        "",
        "Three servers start as followers │ with empty logs.  Each waits a random time for a leader, so that they do "
        "not all start an election at once.  The first to time out asks whether the others would vote for it ╎.  "
        "Only then does it begin a new term and ask for votes.  With two votes of three it leads ┃.",
    )
    stage.heads()
    everyone = set(stage.nodes)
    stage.run(lambda: (leader := leader_of(stage, everyone)) is not None and stage.nodes[leader].commit_index == 1)
    stage.wait(60)
    stage.tell(
        "A leader's first entry ( · ) is empty.  A leader may count copies only for entries of its own term.  When "
        "it commits such an entry, all earlier entries are committed with it ([R] §5.4.2, figure 8)."
    )
    stage.logs()


def replication(stage: Stage) -> None:
    leader = leader_of(stage, set(stage.nodes))
    assert leader is not None
    stage.tell(
        "2  A client's command goes into the log                               [R] §5.3",
        "",
        "The leader appends the command and sends it on, naming the entry before it.  A follower that has that entry "
        "accepts the new one.  Once a majority has it, it is committed: nothing can undo it, and the client may be "
        "told.",
    )
    stage.heads()
    for command in ("x=1", "y=2"):
        stage.propose(leader, command)
        wanted = stage.nodes[leader].last_index
        stage.run(lambda wanted=wanted: stage.nodes[leader].commit_index >= wanted)  # type: ignore[misc]
        stage.wait(50)
    stage.tell(
        "[1 x=1] is an entry of term 1 that this server knows to be committed.  Any other entry is shown as (1 x=1)."
    )
    stage.logs()


def cut_off(stage: Stage) -> None:
    old = leader_of(stage, set(stage.nodes))
    assert old is not None
    others = set(stage.nodes) - {old}
    stage.tell(
        "3  The leader is cut off, and does not know it       [R] §5.2, §5.4, [T] §3.10",
        "",
        f"From now on, every message to or from S{old} is lost ╳.  Two clients still send it commands.  It appends "
        "them, and waits for a majority that never comes.  When it gets no answers for too long, it steps down ([T] "
        "§6.2).  The others hear no heartbeat, and elect a leader in a newer term.  In the end that leader hands "
        "over to the third server, without waiting for a timeout.",
    )
    stage.heads()
    stage.cut_off = {old}
    stage.propose(old, "x=7")
    stage.propose(old, "y=8")
    stage.run(lambda: leader_of(stage, others) is not None)
    new = leader_of(stage, others)
    assert new is not None
    stage.run(lambda: stage.nodes[new].commit_index == stage.nodes[new].last_index)
    stage.propose(new, "z=3")
    stage.run(lambda: stage.nodes[new].commit_index == stage.nodes[new].last_index)
    stage.run(lambda: stage.nodes[old].role is not Role.LEADER)
    (third,) = others - {new}
    stage.hand_over(new, third)
    stage.run(lambda: stage.nodes[third].role is Role.LEADER)
    stage.run(lambda: stage.nodes[third].commit_index == stage.nodes[third].last_index)
    stage.wait(30)
    stage.tell(
        f"The logs have diverged.  The last two entries of S{old} are on only one server of three, and were never "
        "acknowledged."
    )
    stage.logs()


def repair(stage: Stage) -> None:
    (old,) = stage.cut_off
    stage.tell(
        "4  The link is back, and the logs are repaired              [R] §5.3, figure 7",
        "",
        f"While S{old} was cut off, it could only ask whether it would get votes.  So its term has not grown, and it "
        "disturbs nobody ([T] §9.6).  The leader sends it the next entry, and learns that their logs differ.  The "
        "leader goes back to where they agree, and the entries after that point are overwritten.",
    )
    stage.heads()
    stage.cut_off = set()
    nodes = stage.nodes.values()
    stage.run(lambda: len({(node.commit_index, node.last_index) for node in nodes}) == 1)
    stage.wait(60)
    stage.tell(
        "x=7 and y=8 never took effect.  z=3 was on two servers of three, and no election can be won without one of "
        "those two ([R] §5.4.3).  That is Raft's promise: a committed entry is never lost."
    )
    stage.logs()


@click.group(cls=Group)
def learn() -> None:
    """Watch an algorithm at work, step by step."""


@learn.command()
@click.option("--seed", default=1, show_default=True, help="Another seed gives another run.")
@click.option("--speed", default=1.0, show_default=True, help="2 is twice as fast; 0 does not wait at all.")
@click.option("--no-color", is_flag=True, help="Plain text, as for a file.")
def raft(seed: int, speed: float, no_color: bool) -> None:
    """An election and a log repair, played by the servers of raft/."""
    before = 0
    for line in perform(seed):
        if speed > 0:
            slowest = PAUSE_S[1] if line.text else 0.3
            time.sleep(min(slowest, max(PAUSE_S[0], 0.05 * (line.ms - before))) / speed)
        before = line.ms
        click.echo(line.text, color=False if no_color else None)


@learn.command()
@click.option("--seed", default=1, show_default=True, help="Another seed gives another run.")
@click.option("--speed", default=1.0, show_default=True, help="2 is twice as fast; 0 does not wait at all.")
def kafka(seed: int, speed: float) -> None:
    """A leader dies and comes back, played by three brokers of minikafka."""
    from mini_infra.learn.kafka import perform as perform_failover  # the brokers take a moment to import

    for line in perform_failover(seed):
        click.echo(line)
        if speed > 0:
            time.sleep(PAUSE_S[1] / 4 / speed)


@learn.command()
@click.argument("algorithms", nargs=-1)
@click.option("--seed", default=1, show_default=True, help="Another seed gives other arrivals.")
@click.option(
    "--svg", type=click.Path(exists=True, file_okay=False, path_type=Path), help="Draw pictures into this folder."
)
def balancing(algorithms: tuple[str, ...], seed: int, svg: Path | None) -> None:
    """Where each algorithm of the load balancer sends requests: with equal, unequal and failing backends."""
    from lb.balancing import ALGORITHMS
    from mini_infra.learn import balancing as balancing_stage
    from mini_infra.learn import balancing_plot

    if unknown := set(algorithms) - set(ALGORITHMS):
        raise click.BadParameter(f"{', '.join(sorted(unknown))}; there are {', '.join(ALGORITHMS)}")
    click.echo(balancing_plot.LEGEND)
    for name in algorithms or ALGORITHMS:
        outcomes = [balancing_stage.play(name, scene, seed) for scene in balancing_stage.SCENES]
        heading = textwrap.fill(f"{name}: {ALGORITHMS[name].__doc__}", WIDTH)
        click.echo(f"\n{heading}\n{balancing_plot.as_text(outcomes)}")
        if svg is not None:
            (svg / f"{name}.svg").write_text(balancing_plot.as_svg(name, outcomes), encoding="utf-8")


@learn.command()
def hashing() -> None:
    """How many keys move when a node joins, by modulo and on a ring, and what virtual nodes are for."""
    from mini_infra.learn import hashing as hashing_stage

    for line in hashing_stage.perform():
        click.echo(line)


@learn.command()
def quorums() -> None:
    """How R + W > N prevents stale reads on five nodes of kvstore, and why a sloppy quorum promises less."""
    from mini_infra.learn import kv as kv_stage

    click.echo("\n".join(kv_stage.perform(kv_stage.quorums)))


@learn.command()
def siblings() -> None:
    """A shopping cart is changed on both sides of a partition, played by five nodes of kvstore."""
    from mini_infra.learn import kv as kv_stage

    click.echo("\n".join(kv_stage.perform(kv_stage.siblings)))
