"""A whole Traffic in virtual time, in a lab whose one server has two nodes, one setting and one experiment.

While toy-1 is isolated, the server acknowledges orders and forgets them, unless its setting is "safe".
"""

import asyncio
from collections import Counter
from functools import cache
from types import SimpleNamespace
from unittest.mock import patch

from lab import traffic as traffic_module
from lab.members import WITHOUT_FAULTS
from lab.traffic import Traffic, flow
from lab.traffic import round as round_module
from lab.traffic.client import Client, Failed
from lab.traffic.experiments import Experiment
from lab.traffic.settings import Setting
from simulation.world import World

CARE = Setting("care", "toy", ("fast", "safe"), default="fast", description="the toy's care", whole_server=True)


async def cut_for_a_while(harness):
    await harness.do("cut", "toy-1")
    await harness.hold(3, "It is cut off.")


class ToyLab:
    """The nodes and the server's memory.

    orders    the copies of each order, for each name of the traffic
    asked     the actions that the lab has carried out
    broken    the names of the nodes on which no action has an effect
    errors    for a method of the client, the error that it raises
    """

    def __init__(self, folder):
        healthy = {"server": "toy", "state": "running", **WITHOUT_FAULTS}
        self.rows = [{"name": f"toy-{number}", "pid": number, **healthy} for number in (1, 2)]
        self.orders, self.actions, self.errors, self.care = {}, [], {}, "fast"
        self.broken = set()
        self.is_ending, self.start_s = False, 0
        self.traffic = Traffic(folder, lambda: self.rows, act=self.act)

    async def act(self, action, names):
        if self.is_ending:
            return {"ok": False, "text": "`mini up` is stopping"}
        self.actions.append(f"{action} {names}")
        changes = {
            "cut": {"cut": True, "side": 1},
            "heal": {"cut": False, "side": 0},
            "pause": {"state": "paused"},
            "resume": {"state": "running"},
            "kill": {"state": "stopped", "pid": None, "exit_code": None},
            "start": {"state": "running", "pid": 100 + len(self.actions)},
        }
        for row in self.rows:
            if row["name"] in names.split() and row["name"] not in self.broken:
                row |= changes[action]
        if action == "start":
            await asyncio.sleep(self.start_s)
        self.traffic.notice_faults()
        return {"ok": True, "text": ""}

    def client(lab):
        class Toy(Client):
            SETTINGS = (CARE,)

            def step(self, method):
                if method in lab.errors:
                    raise lab.errors[method]
                return lab.orders.setdefault(self.name, Counter())

            async def apply(self, setting, value):
                self.step("apply")
                lab.care = value

            async def send(self, number):
                orders = self.step("send")
                if not lab.rows[0]["cut"]:
                    orders[number] += 1
                elif lab.care == "safe":
                    self.counts["refused"] += 1
                    raise Failed("it is cut off")

            async def read_back(self, reading):
                reading.found.update(self.step("read_back"))
                await asyncio.sleep(0.1)
                reading.lost = reading.missing

            async def remove(self):
                lab.orders.pop(self.name, None)

        return Toy

    def figures(self, *names):
        return tuple(map(self.traffic.status()["servers"]["toy"].get, names))

    async def begin(self, value):
        return await self.traffic.answer("round", {"loop": "toy-care", "position": value})

    async def until(self, *phases):
        """Wait until the round is in one of these phases, and return its status."""
        while (now := self.traffic.status()["round"])["phase"] not in phases:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        return now

    async def play(self, value):
        """Run a whole round, and return its last status."""
        assert (await self.begin(value))["ok"]
        return await self.until("done", "failed", "cancelled")


def in_toy_lab(folder, story, fault=cut_for_a_while, **more):
    """Run `story(lab)`, and return its result.  `more` has further fields of the experiment."""
    texts = dict.fromkeys(("title", "question", "fault", "lesson", "chapter"), "Text.")
    experiment = Experiment(
        "toy-care",
        setting=CARE,
        values=CARE.values,
        play=fault,
        seconds=5,
        **texts,
        **{"measure": "lost", "unit": "are lost"} | more,
    )
    all_experiments = cache(lambda: {experiment.name: experiment})
    all_experiments()

    async def scenario(world):
        lab, clock = ToyLab(folder), SimpleNamespace(time=asyncio.get_running_loop().time)
        kind = lab.client()
        catalog = {"CLIENTS": ["toy"], "client_of": lambda _: kind, "all_settings": lambda: {"care": CARE}}
        with (
            patch.multiple(traffic_module, all_experiments=all_experiments, **catalog),
            patch.object(flow, "time", clock),
            patch.object(round_module, "time", clock),
        ):
            result = await story(lab)
            await lab.traffic.close()
        return result

    return World(seed=1).run(scenario, until=1000)
