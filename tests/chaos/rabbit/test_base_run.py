"""How a run of RabbitMQ's scenarios ends."""

import asyncio
from random import Random

from chaos.rabbit.base_run import SEARCH_S, BaseRun
from chaos.rabbit.checker import History, Windows
from chaos.rabbit.clients import Workload
from simulation.runner import run_seed


def test_after_a_wrong_delivery_a_run_does_not_wait_for_a_step_that_hangs():
    async def scenario(world):
        history = History(Windows())
        history.wrong_deliveries = ["a wrong delivery"]
        run = BaseRun(history, Workload(), (), Random(1), calm_s=60.0)
        began = run.now()
        step = asyncio.create_task(asyncio.sleep(run.calm_s))
        await run._supervise([step])
        assert SEARCH_S <= run.now() - began < SEARCH_S + 1
        step.cancel()

    assert run_seed(scenario, 1, until=100.0).failure is None
