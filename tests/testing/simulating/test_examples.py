"""The six classic bugs of docs/simulating.md are found, and their fixed forms pass."""

import re

from tests.effort import THOROUGH
from tests.testing.simulating.project import ROOT, run_pytest

APPLICATION = """
import functools, aiokafka
import test_consumer

worker = functools.partial(test_consumer.worker, handle=test_consumer.mended)

async def send_sixty_payments(servers):
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True) as producer:
        for number in range(60):
            await producer.send_and_wait("payments", b"%d" % number)
"""


def test_each_wrong_form_fails_under_some_seed():
    for seeds in ("0-29", "30-59", "60-89") if THOROUGH else ("0-29",):
        said = run_pytest(ROOT, "docs/examples/simulated", "-k", "not mended", f"--mini-seeds={seeds}")
        assert "6 xfailed" in said, said


def test_each_fixed_form_passes_its_first_seeds():
    said = run_pytest(ROOT, "docs/examples/simulated", "-k", "mended", f"--mini-seeds={100 if THOROUGH else 1}")
    assert "3 passed" in said, said


def test_the_test_in_the_readme_and_in_the_manual_passes_with_the_fixed_worker(tmp_path):
    manual = (ROOT / "docs/simulating.md").read_text()
    shown = re.search(r"```python\n(.*?)```", manual, re.S)[1]
    assert shown in (ROOT / "README.md").read_text()
    (tmp_path / "test_it.py").write_text(APPLICATION + shown)
    said = run_pytest(tmp_path, "--mini-seeds=1", "-o", f"pythonpath={ROOT}/docs/examples/simulated")
    assert "1 passed" in said, said
