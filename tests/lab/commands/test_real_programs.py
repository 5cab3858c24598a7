"""A day of work with real programs as commands: PostgreSQL with a migration, gunicorn, Celery, RQ, dramatiq and npm."""

import glob
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import psutil
import pytest

from lab import control
from tests.lab.projects import UP, has_ended, lines_of, table
from tests.manual.rig import FENCE, ROOT
from tests.waiting import until
from tooling.processes.child import environment, our_program

pytestmark = pytest.mark.processes

SHOP = """
import os, time
from pathlib import Path
import celery, psycopg, redis

jobs = celery.Celery(broker=os.environ["REDIS_URL"])

def sql(statement, *values):
    with psycopg.connect(os.environ["DATABASE_URL"]) as database:
        cursor = database.execute(statement, values)
        return cursor.description and cursor.fetchall()

@jobs.task(name="ship")
def ship(order):
    Path(f"began-{order}").touch()
    while "Warm shutdown" not in Path(os.environ["MINI_DATA"], "logs/worker.log").read_text().rpartition("ready.")[2]:
        time.sleep(0.05)
    sql("INSERT INTO shipped VALUES (%s)", order)

def web(request, respond):
    match request["PATH_INFO"].split("/")[1:]:
        case ["order", order]:
            answer = ship.delay(order).id
        case ["shipped"]:
            answer = " ".join(order for (order,) in sql("SELECT * FROM shipped ORDER BY 1"))
        case ["ping"]:
            answer = redis.from_url(os.environ["REDIS_URL"]).ping()
    respond("200 OK", [])
    return [str(answer).encode()]
"""
MIGRATE = """
import os, psycopg
with psycopg.connect(os.environ["DATABASE_URL"]) as database:
    database.execute("CREATE TABLE IF NOT EXISTS shipped (name text)")
"""
ASSETS = """
process.stdin.on("end", () => process.exit()).resume();
const server = require("net").createServer().listen(process.env.PORT, "127.0.0.1");
process.once("SIGTERM", () => setTimeout(() => { console.log("has flushed"); process.exit(); }, 300));
"""
JOBS = """
import os, time
from pathlib import Path
import dramatiq, dramatiq.brokers.redis

def work(name):
    Path(f"began-{name}").touch()
    while not Path("asked").exists():
        time.sleep(0.05)
    time.sleep(0.5)
    Path(f"finished-{name}").touch()

dramatiq.set_broker(dramatiq.brokers.redis.RedisBroker(url=os.environ["REDIS_URL"]))
actor = dramatiq.actor(work)
"""
ENQUEUE = """
import os, jobs, redis, rq
jobs.actor.send("dramatiq")
rq.Queue(connection=redis.from_url(os.environ["REDIS_URL"])).enqueue("jobs.work", "rq")
"""


@pytest.fixture
def shop(mini, tmp_path, monkeypatch):
    """The project, with the manual's recipe for PostgreSQL."""
    manual = (ROOT / "docs/your-processes.md").read_text().partition("## PostgreSQL")[2]
    database, script, dot_env = (fence["body"] for fence in FENCE.finditer(manual))
    if os.getuid() == 0:  # PostgreSQL refuses to run as root
        database = database.replace('"sh ', '"unshare --map-user=65534 --map-group=65534 sh ')
    tables = [
        "[redis]\nport = 0\n",
        database,
        table("migrate", "python", "migrate.py", once=True, env_file=".env"),
        table("web", "gunicorn", "shop:web", "--bind", "127.0.0.1:{port}", links=["redis", "db"], env_file=".env"),
        table("worker", "celery", "-A", "shop.jobs", "worker", "-c2", "-linfo", "--without-mingle", env_file=".env"),
        table("assets", "npm", "run", "dev", port=0),
    ]
    files = {"mini.toml": "".join(tables), "postgres.sh": script.replace("initdb", "initdb --no-sync"), ".env": dot_env}
    files |= {"shop.py": SHOP, "migrate.py": MIGRATE, "assets.js": ASSETS}
    files["package.json"] = json.dumps({"scripts": {"dev": "node assets.js"}})
    for name, text in files.items():
        (tmp_path / name).write_text(text)

    initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"))
    folders = [Path(sys.executable).parent, Path(initdb).resolve().parent, os.environ["PATH"]]
    monkeypatch.setenv("PATH", os.pathsep.join(map(str, folders)))
    monkeypatch.setenv("npm_config_update_notifier", "false")


def test_a_day_of_work(shop, mini, tmp_path):
    port = mini.rows(UP)["web"]["port"]

    def get(path, timeout=60):
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}/{path}", timeout=timeout) as response:
            return response.read().decode()

    def begin_a_job(order):
        get(f"order/{order}")
        until(Path(f"began-{order}").exists)

    begin_a_job("cake")
    assert mini("restart worker") == "worker: gone, exit code 0\nworker: started\n"
    assert get("shipped") == "cake"

    mini("slow redis 100ms")
    began = time.monotonic()
    assert get("ping") == "True"
    assert time.monotonic() - began > 0.19
    mini("partition db")
    with pytest.raises(TimeoutError):
        get("shipped", timeout=0.5)
    mini("heal")

    # The database recovers from a kill, and the one-off commands wait for that.
    postmaster = psutil.Process(mini.rows()["db"]["pid"])
    family = [postmaster, *postmaster.children()]
    mini("kill db")
    assert all(map(has_ended, family))
    assert "migrate: done" in mini("start db db-ready migrate")
    assert get("shipped") == "cake"

    # A job that runs at the end still reaches the database, which then shuts down cleanly.
    begin_a_job("tea")
    processes = psutil.Process(control.ask(tmp_path / "data", "ps")["pid"]).children(recursive=True)
    mini("down")
    until(lambda: all(map(has_ended, processes)))
    log = mini("logs")
    assert log.count("Task ship[") == 4 and log.count("] succeeded in") == 2
    assert log.rindex("] succeeded in") < log.index("database system is shut down")
    assert "assets    | has flushed" in log


def test_a_cancelled_run_has_had_an_empty_database_and_leaves_no_process(shop, tmp_path_factory):
    tests = (
        'set -a; . ./.env; psql "$DATABASE_URL" -Atc "SELECT count(*) FROM shipped" > rows;'
        'ln "$MINI_DATA/logs/db.log" db.log; gunicorn shop:web --bind unix:socket 2> gunicorn.log & wait'
    )
    variables = environment() | {"TMPDIR": str(tmp_path_factory.mktemp("run"))}  # a hard link stays on its disk
    with subprocess.Popen(our_program("cli.main", "run", "--", "sh", "-c", tests), env=variables) as run:
        try:
            until(lambda: "Booting worker" in "".join(lines_of("gunicorn.log")) or run.poll(), 300)
            processes = psutil.Process(run.pid).children(recursive=True)
        finally:
            run.terminate()
    assert run.returncode == 128 + signal.SIGTERM
    assert lines_of("rows") == ["0"]
    assert lines_of("db.log")[-1].endswith("database system is shut down")
    until(lambda: all(map(has_ended, processes)))


def test_the_jobs_of_rq_and_dramatiq_finish_at_a_stop(mini, tmp_path):
    tables = [
        "[redis]\nport = 0\n",
        table("enqueue", sys.executable, "-c", ENQUEUE, once=True),
        table("rq", "sh", "-c", 'rq worker -u "$REDIS_URL"; true'),
        table("dramatiq", "dramatiq", "jobs", "--processes", "1", "--threads", "1"),
    ]
    (tmp_path / "mini.toml").write_text("".join(tables))
    (tmp_path / "jobs.py").write_text(JOBS)
    mini(UP)
    until(lambda: Path("began-rq").exists() and Path("began-dramatiq").exists())
    with subprocess.Popen(our_program("cli.main", "down"), env=environment()):
        until(lambda: "warm shut down" in mini("logs rq") and "Sending signal" in mini("logs dramatiq"))
        Path("asked").touch()
    assert Path("finished-rq").exists() and Path("finished-dramatiq").exists()
