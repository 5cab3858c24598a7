"""The wheel, installed into the environment of a project that has packages of the same names as ours."""

import os
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest

from lab.child import free_port
from lab.peers import redis_answers
from tests.lab.waiting import until

ROOT = Path(__file__).parent.parent


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    """The wheel as `pip install` builds it from the checkout."""
    folder = tmp_path_factory.mktemp("wheel")
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder], cwd=ROOT, check=True)
    (built,) = folder.glob("*.whl")
    return built


@pytest.fixture(scope="module")
def environment(wheel, tmp_path_factory):
    """A virtual environment with the wheel in it; what mini depends on is looked up in ours."""
    folder = tmp_path_factory.mktemp("environment")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
    python = folder / "bin" / "python"
    pip = [sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-deps", "--no-index", wheel]
    subprocess.run(pip, check=True)
    (packages,) = folder.glob("lib/python*/site-packages")
    dependencies = {sysconfig.get_path("purelib"), *(path for path in sys.path if path.endswith("site-packages"))}
    (packages / "dependencies.pth").write_text("\n".join(sorted(dependencies)) + "\n")
    return folder


@pytest.fixture
def project(tmp_path):
    """A project with modules called `cli`, `serving`, `lab` and `ratelimit` of its own, each of which says that it is run."""
    for name in ("cli", "lab", "ratelimit"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text(f"whose = 'the project'\nprint('the {name} of the project')\n")
        (tmp_path / name / "main.py").write_text("raise SystemExit('the main of the project')\n")
    (tmp_path / "serving.py").write_text("raise SystemExit('the serving of the project')\n")
    return tmp_path


def clean():
    """The environment variables of a user's terminal: nothing in them says where Python finds packages."""
    return {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}


def run(environment, project, program):
    """What `program` prints in the project's folder, as its own Python runs it."""
    command = [environment / "bin" / "python", "-c", program]
    return subprocess.run(command, cwd=project, env=clean(), capture_output=True, text=True, check=False)


def test_the_wheel_takes_one_name(wheel):
    tops = {name.partition("/")[0] for name in zipfile.ZipFile(wheel).namelist()}
    assert {top for top in tops if not top.endswith(".dist-info")} == {"mini_infra", "zz_mini_infra.pth"}


def test_our_packages_are_importable_where_nobody_else_has_their_names(environment, tmp_path):
    ran = run(
        environment, tmp_path, "import miniredis, ratelimit; print(miniredis.__file__, ratelimit.Limiter.__name__)"
    )
    assert "mini_infra/parts/miniredis" in ran.stdout and ran.stdout.endswith("Limiter\n"), ran.stderr


def test_a_projects_own_packages_are_found_before_ours(environment, project):
    ran = run(environment, project, "import cli, ratelimit; print(cli.whose, ratelimit.whose)")
    assert ran.stdout.endswith("the project the project\n"), ran.stderr


def test_our_ratelimit_works_beside_another_package_of_that_name(environment, project):
    program = """
import ratelimit
from mini_infra.ratelimit import Limiter, RateLimitMiddleware, RouteLimit
from mini_infra.ratelimit.idempotency import MemoryStore
from mini_infra.ratelimit.redis_store import RedisStore
limiter = Limiter("1 per minute")
print(ratelimit.whose, [limiter.hit("somebody").allowed for _ in range(2)])
"""
    ran = run(environment, project, program)
    assert ran.stdout.endswith("the project [True, False]\n"), ran.stderr


def test_mini_up_starts_our_servers_in_a_project_with_packages_of_the_same_names(environment, project):
    log, port = project / "up.log", free_port()
    ports = [
        word
        for server in (f"redis={port}", "kafka=0", "kv=0", "ratelimit=0", "demo=0", "lb=0")
        for word in ("--port", server)
    ]
    with log.open("w") as output:
        lab = subprocess.Popen([environment / "bin" / "mini", "up", *ports], cwd=project, env=clean(), stdout=output)
    try:
        until(lambda: "Ctrl-C stops everything" in log.read_text() or lab.poll() is not None, deadline_s=60)
        assert redis_answers(port), log.read_text()
    finally:
        lab.terminate()
        lab.wait(30)
    assert "of the project" not in log.read_text()
