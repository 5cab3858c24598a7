"""The traffic of a running lab: steady requests to each server, and a check that no acknowledged write was lost.

    Traffic ── a Flow for each server ── its lanes: each sends a numbered order, and repeats it until it is acknowledged
                                      └─ its Ledger: which orders must be in the server, and which are lost or duplicated

The traffic runs as tasks on the supervisor's loop.  It keeps all its data under one name, such as `traffic-3fa9c1`.  That
name is drawn at random once for each lab, so no user has data under it.

A setting (settings.py) changes how the traffic uses a server.  An experiment (experiments/) shows its effect in a fault.
Each of its rounds (round.py) has a flow of its own, whose data has the name `traffic-3fa9c1-round`.

Next: flow.py sends and checks, ledger.py keeps the accounts, and client.py says what the file of each server provides.
status.py describes the requests and the JSON.
"""

import asyncio
import logging
import re
import secrets
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from chaos.frame import cancel
from lab.traffic.bystanders import Bystanders
from lab.traffic.catalog import CLIENTS, all_experiments, all_settings, client_of
from lab.traffic.client import Row
from lab.traffic.experiments import Experiment
from lab.traffic.faults import active_fault
from lab.traffic.flow import Flow, Workload
from lab.traffic.harness import Act, Harness
from lab.traffic.round import Round
from lab.traffic.settings import valid_values
from lab.traffic.status import Results, experiment_status, setting_status

VERBS = ("start", "stop", "status", "check", "remove", "round", "cancel")
DETAILS = {"start": {"knobs": "settings"}, "round": {"loop": "name", "position": "value"}}
"""The JSON keys that a request may have besides its verb, and the parameter of the method that each one fills."""
NAME_FILE = "traffic.name"
ORDERS_EACH_RUN = 10**9
ORDERS_EACH_ROUND = 10**6
KEPT_IN_ROUND = 4000  # a check must not delete the orders that the last snapshot shows
JOIN_S = 0.5


class Traffic:
    """The traffic of the lab in the folder `data`.

    rows    returns the current rows of `mini ps`
    act     carries out the faults of the experiments
    log     writes the events of those faults that affect no node
    """

    def __init__(
        self,
        data: Path,
        rows: Callable[[], list[Row]],
        workload: Workload | None = None,
        act: Act | None = None,
        log: logging.Logger | None = None,
    ) -> None:
        self._file = data / NAME_FILE
        self._rows = rows
        self._workload = workload or Workload()
        self._act = act
        self._data = data
        self._log = log
        self._name, self._run, self._has_earlier_run = "", 0, self._file.exists()
        self._flows: dict[str, Flow] = {}
        self._settings: dict[str, str] = {}  # those that are not at their defaults
        self._round: Round | None = None
        self._rounds = 0
        self._has_sent_since_round = False
        self._results: Results = {}
        self._unfinished: Results = {}
        self._sending: asyncio.Task[None] | None = None
        self._busy = asyncio.Lock()

    def status(self) -> dict[str, Any]:
        """Return the figures of each server, the settings and the experiments, as JSON data.  status.py describes it."""
        self._keep_result()
        rows = self._rows()  # once for all experiments: it asks the system about each process, while the relays wait
        return {
            "running": self._sending is not None,
            "name": self._name or None,
            "earlier_run": self._has_earlier_run,
            "servers": {server: flow.status() for server, flow in self._flows.items()},
            "knobs": [setting_status(setting, self._settings) for setting in all_settings().values()],
            "loops": [
                experiment_status(
                    each, self._results, self._unfinished, self._obstacle_of(each, rows), not _lack_of(each, rows)
                )
                for each in all_experiments().values()
            ],
            "round": self._round and self._round.status(),
            "round_is_latest": self._round_is_latest(),
        }

    def _round_is_latest(self) -> bool:
        """Return whether a round runs, or has ended with no steady traffic after it."""
        if self._round is None:
            return False
        return self._round.is_running or (self._sending is None and not self._has_sent_since_round)

    def notice_faults(self) -> None:
        """Withdraw the verdicts about servers in which a fault has begun or ended."""
        for flow in self._flows.values():
            flow.notice_faults()

    async def act(self, verb: str, **details: Any) -> dict[str, Any]:
        """Carry out one of VERBS, and return the status.  Raises ValueError, and OSError if the work cannot be done."""
        if verb not in VERBS:
            raise ValueError(f"the traffic cannot {verb!r}; it can {', '.join(VERBS)}")
        parameters = DETAILS.get(verb, {})
        if unknown := details.keys() - parameters.keys():
            raise ValueError(f"the traffic's {verb} takes no {min(unknown)!r}")
        if not all_experiments.cache_info().currsize:  # the imports would hold up the relays
            await asyncio.to_thread(lambda: (all_settings(), all_experiments()))
        if verb != "status":
            async with self._busy:
                await getattr(self, verb)(**{parameters[key]: detail for key, detail in details.items()})
        return self.status()

    async def answer(self, verb: str, details: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Carry out one of VERBS for the control socket, and return its answer."""
        try:
            return {"ok": True, "text": "", "traffic": await self.act(verb, **(details or {}))}
        except (ValueError, OSError) as error:
            return {"ok": False, "text": str(error), "traffic": self.status()}

    async def start(self, settings: object = None) -> None:
        """Begin to send, or go on after a stop.  If `settings` are given, all others return to their defaults."""
        wanted = self._settings if settings is None else valid_values(settings, all_settings().values())
        if wanted != self._settings:
            if self._round and self._round.is_running:
                raise ValueError("no setting can be changed while a round runs")
            await self.stop()
        if self._sending is None:
            self._settings = wanted
            self._add_flows()
            for flow in self._flows.values():
                flow.settings = wanted
            self._sending = asyncio.create_task(self._send())

    async def stop(self) -> None:
        """Stop sending, and restore the settings.  The figures and the data stay.  Raises OSError."""
        if self._sending is not None:
            await cancel([self._sending])
            self._sending = None
            self._has_sent_since_round = not (self._round and self._round.is_running)
            self._settings = {}
        errors = await asyncio.gather(*(flow.restore_settings() for flow in self._flows.values()))
        if left := [f"{server} ({error})" for server, error in zip(self._flows, errors, strict=True) if error]:
            raise OSError(
                f"a setting is not yet restored in {', '.join(left)}; stop the traffic again when all nodes answer"
            )

    async def close(self) -> None:
        """End the round and the traffic, because the lab ends."""
        if self._round:
            await self._round.cancel(lab_ends=True)
        with suppress(OSError):
            await self.stop()

    async def check(self) -> None:
        """Read everything back from all servers at once."""
        await asyncio.gather(*(flow.check() for flow in self._flows.values()))

    async def remove(self) -> None:
        """Stop, and delete the traffic's data, also that of earlier runs of the lab.  Raises OSError if some is left."""
        if self._round:
            await self._round.cancel()
        await self.stop()
        if self._file.exists():
            self._add_flows(also_starting=True)
        with_experiments = self._flows.keys() & {experiment.setting.server for experiment in all_experiments().values()}
        flows = [
            *self._flows.items(),
            *((server, self._round_flow(server, self._workload)) for server in with_experiments),
        ]
        self._flows = {}
        self._name = ""
        self._has_earlier_run = False
        self._round = None
        self._results = {}
        self._unfinished = {}
        errors = await asyncio.gather(*(flow.remove() for _, flow in flows))
        if left := {server: f"{server} ({error})" for (server, _), error in zip(flows, errors, strict=True) if error}:
            raise OSError(
                f"the traffic's data is still in {', '.join(left.values())}; remove it again when all nodes answer"
            )

    # Experiments

    async def round(self, name: object = None, value: object = None) -> None:
        """Begin a round of the experiment with that name, and return at once.  Raises ValueError if it cannot run now."""
        if not isinstance(name, str) or name not in all_experiments():
            raise ValueError(f"no experiment is called {name!r}; there is {', '.join(all_experiments())}")
        chosen = all_experiments()[name]
        if not isinstance(value, str) or value not in chosen.values:
            raise ValueError(f"the experiment {name} has no value {value!r}; it has {', '.join(chosen.values)}")
        if (obstacle := self._obstacle_of(chosen, self._rows())) or self._act is None:
            raise ValueError(f"the experiment {name} cannot run now: {obstacle or 'this traffic cannot cause faults'}")
        if not self._name:
            self._begin_run()
        self._keep_result()
        self._rounds += 1
        flow = self._round_flow(chosen.setting.server, replace(chosen.workload, kept=KEPT_IN_ROUND))
        flow.settings = valid_values({chosen.setting.name: value}, [chosen.setting])
        harness = Harness(flow, partial(self._watched, chosen.setting.server), self._act, self._data, self._log)
        self._round = Round(chosen, value, harness, Bystanders(self._rows, self._act))
        self._has_sent_since_round = False

    async def cancel(self) -> None:
        """End the round early, and return when all is restored.  Raises ValueError if no round runs."""
        if not (self._round and self._round.is_running):
            raise ValueError("no round runs")
        await self._round.cancel()

    def _obstacle_of(self, experiment: Experiment, rows: list[Row]) -> str:
        """Return why a round of an experiment cannot begin now, or "" if it can."""
        setting = experiment.setting
        if lack := _lack_of(experiment, rows):
            return lack
        if self._round and self._round.is_running:
            return f"a round of {self._round.experiment.name} runs"
        if setting.whole_server and setting.name in self._settings:
            return f"the traffic has changed the setting {setting.name} for the whole server"
        return active_fault(_watched_for(setting.server, rows))

    def _keep_result(self) -> None:
        """Record how the last round has ended.  Only a new result replaces an earlier one."""
        if (last := self._round) and not last.is_running:
            key = last.experiment.name, last.value
            if last.result:
                self._results[key] = last.result
                self._unfinished.pop(key, None)
            else:
                self._unfinished[key] = {"text": last.status()["text"]}

    def _round_flow(self, server: str, workload: Workload) -> Flow:
        first = self._run * ORDERS_EACH_RUN + self._rounds * ORDERS_EACH_ROUND
        return self._flow(server, f"{self._name}-round", first, workload)

    # Flows

    async def _send(self) -> None:
        """Run the flow of each server, including the servers that are added to the lab later."""
        running: set[str] = set()
        async with asyncio.TaskGroup() as tasks:
            while True:
                for server in self._flows.keys() - running:
                    running.add(server)
                    tasks.create_task(self._flows[server].run())
                await asyncio.sleep(JOIN_S)
                self._add_flows()

    def _add_flows(self, also_starting: bool = False) -> None:
        """Make a flow for each server that has none.  Usually, a server that is still starting gets its flow later."""
        if not self._name:
            self._begin_run()
        for server in CLIENTS:
            is_there = any(also_starting or node["state"] != "starting" for node in self._nodes(server))
            if server not in self._flows and is_there:
                self._flows[server] = self._flow(server, self._name, self._run * ORDERS_EACH_RUN, self._workload)
                self._flows[server].settings = self._settings

    def _flow(self, server: str, name: str, first: int, workload: Workload) -> Flow:
        return Flow(
            client_of(server), name, partial(self._nodes, server), first, workload, partial(self._watched, server)
        )

    def _watched(self, server: str) -> list[Row]:
        return _watched_for(server, self._rows())

    def _nodes(self, server: str) -> list[Row]:
        return _nodes_of(server, self._rows())

    def _begin_run(self) -> None:
        """Read or draw the traffic's name, and count this run.  Its orders get higher numbers than all earlier ones."""
        text = self._file.read_text(errors="replace") if self._file.exists() else ""
        known = re.fullmatch(r"(traffic-[0-9a-f]{6}) (\d{1,6})\n", text)
        name, run = (known[1], int(known[2]) + 1) if known else (f"traffic-{secrets.token_hex(3)}", 0)
        self._file.write_text(f"{name} {run}\n")
        self._name = name
        self._run = run


def _nodes_of(server: str, rows: list[Row]) -> list[Row]:
    """Return the nodes of a server, without those that have left its cluster."""
    return [row for row in rows if row["server"] == server and not row.get("left")]


def _watched_for(server: str, rows: list[Row]) -> list[Row]:
    """Return the nodes of a server, and then those of the servers that it needs."""
    return [row for each in (server, *client_of(server).BESIDE) for row in _nodes_of(each, rows)]


def _lack_of(experiment: Experiment, rows: list[Row]) -> str:
    """Return which server or nodes the lab lacks for an experiment, or "" if it has all."""
    if not _nodes_of(experiment.setting.server, rows):
        return f"{experiment.setting.server} is not in this lab"
    for server, needed in experiment.nodes_min.items():
        present = len(_nodes_of(server, rows))
        if server == "demo" and not present:  # whoever has only backends of their own has never met that name
            return "it breaks mini's sample backends, and this lab has none"
        if present < needed:
            return f"it needs {needed} nodes of {server}, and this lab has {present}"
    return ""
