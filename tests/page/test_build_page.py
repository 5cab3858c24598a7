"""The page of a failed `mini build` in Chromium."""

from contextlib import closing

from mini_infra.learn.builds import redis, tasks
from mini_infra.learn.builds.cluster import Stage
from mini_infra.learn.builds.failure import Failure
from mini_infra.learn.builds.raft.rules import Rule
from tests.learn.builds.checking import PYTHON, build
from tests.learn.builds.raft.bugs import CLASSIC
from tests.learn.nano.rules import FOLDER
from tests.page.accessibility import violations
from tests.page.chromium import LAUNCH


async def loses_a_write(cluster):
    cluster.rule = "A write stays."
    await redis.Client(cluster, 0).call("SET", "key", "precious", gives=redis.OK)
    await cluster.kill(0)
    raise Failure(0, write="precious")


def test_the_pages_of_a_lost_write_and_of_a_raft_node_pass_axe_core(tmp_path, monkeypatch):
    from playwright.sync_api import sync_playwright

    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    (bug,) = [bug for bug in CLASSIC if bug.rule == Rule.FIGURE_8]
    (tmp_path / "node.py").write_text(bug.planted())
    of_raft = build("raft", "--stage=4", "--timeout-factor=5", "--", *PYTHON, tmp_path / "node.py", keep=True)

    monkeypatch.setattr(tasks, "titles", lambda subject: {"1": "Title"})
    monkeypatch.setattr(redis, "STAGES", [Stage(loses_a_write, nodes=1)])
    of_redis = build("redis", "--stage=1", "--timeout-factor=5", "--", *PYTHON, FOLDER / "nano_redis.py", keep=True)

    with sync_playwright() as playwright, closing(playwright.chromium.launch(**LAUNCH)) as browser:
        page = browser.new_page()
        for result in of_raft, of_redis:
            page.goto((result.evidence / "run.html").as_uri())
            assert violations(page) == []
