"""The wheel, installed into the environment of a project that has packages of the same names as ours."""

import os
import posixpath
import re
import shutil
import subprocess
import sys
import sysconfig
import tomllib
import zipfile
from functools import cache
from pathlib import Path
from urllib.parse import unquote

import httpx
import pytest

from mini_infra.our_packages import OF_THE_COMMAND
from mini_infra.package_page import PackagePage
from mini_infra.testing.kafka_security import certificates
from tests.manual.rig import OFFERED
from tests.waiting import until
from tooling.processes.child import free_port
from tooling.processes.redis import redis_answers

pytestmark = pytest.mark.processes

ROOT = Path(__file__).parents[2]
AS_THE_COMMAND = "import sys, mini_infra; sys.path.insert(0, str(mini_infra.PARTS))\n"
"""The first line of a program that finds our packages as the command `mini` does."""


def succeed(*command, **options):
    """Run a command as in a user's terminal, and return what it prints."""
    ran = subprocess.run(command, **{"env": clean(), **options}, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    """The unpacked sdist.  The archive is beside it."""
    folder = tmp_path_factory.mktemp("dist")
    succeed(sys.executable, "-m", "hatchling", "build", "-t", "sdist", "-d", folder, cwd=ROOT)
    (archive,) = folder.glob("*.tar.gz")
    succeed("tar", "xf", archive, cwd=folder)
    return folder / archive.name.removesuffix(".tar.gz")


@pytest.fixture(scope="module")
def wheel(source):
    """The wheel that is built from the sdist."""
    succeed(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", source.parent, cwd=source)
    (built,) = source.parent.glob("*.whl")
    return built


def uv_pip(environment, *words):
    succeed(sys.executable, "-m", "uv", "pip", *words, "--system-certs", "--python", environment / "bin/python")


def environment_with(folder, mini, *others):
    """Make a virtual environment.  pip installs mini, and uv installs everything else because it is much faster."""
    succeed(sys.executable, "-m", "venv", "--without-pip", folder)
    needed = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    uv_pip(folder, "install", "--constraint", ROOT / "constraints.txt", *needed, *others)
    succeed(sys.executable, "-m", "pip", "--python", folder / "bin/python", "install", "--no-compile", mini, cwd=folder)
    return folder


@pytest.fixture(scope="module")
def environment(wheel, tmp_path_factory):
    """A new virtual environment with the wheel, PyPI's `ratelimit`, another Redis plugin, and some clients."""
    others = (
        "ratelimit==2.2.1",
        "pytest-redis",
        "pytest-xdist",
        "redis",
        "pika",
        "starlette",
        "confluent-kafka",
        "grpclib",
        *("fastapi", "uvicorn", "httpx", "websockets", "aiokafka", "aio-pika"),  # for the examples
    )
    return environment_with(tmp_path_factory.mktemp("environment"), wheel, *others)


@pytest.fixture(scope="module")
def from_git(source, tmp_path_factory):
    """A new virtual environment with nothing but mini, installed from a git repository."""
    for words in ("init", "add .", "commit -m sources"):
        succeed("git", "-c", "user.name=test", "-c", "user.email=test@localhost", *words.split(), cwd=source)
    return environment_with(tmp_path_factory.mktemp("from-git"), f"git+file://{source}")


@pytest.fixture
def project(tmp_path):
    """A project with packages of the same names as ours, each of which says that it is run."""
    for name in ("bench", "chaos", "cli", "lab", "ratelimit", "tooling"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text(f"whose = 'the project'\nprint('the {name} of the project')\n")
        (tmp_path / name / "main.py").write_text("raise SystemExit('the main of the project')\n")
    (tmp_path / "serving.py").write_text("raise SystemExit('the serving of the project')\n")
    return tmp_path


def clean():
    """The environment variables of a user's terminal: nothing in them says where Python finds packages."""
    return {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}


def run(environment, project, program):
    """Run `program` with the project's Python in the project's folder, and return what it prints."""
    command = [environment / "bin" / "python", "-c", program]
    return subprocess.run(command, cwd=project, env=clean(), capture_output=True, text=True, check=False)


def test_the_wheel_takes_no_common_name(wheel):
    tops = {name.partition("/")[0] for name in zipfile.ZipFile(wheel).namelist()}
    assert {top for top in tops if not top.endswith(".dist-info")} == {"mini_infra", "zz_mini_infra.pth"}


def test_our_packages_are_importable_where_nobody_else_has_their_names(from_git, tmp_path):
    ran = run(from_git, tmp_path, "import miniredis, ratelimit; print(miniredis.__file__, ratelimit.Limiter.__name__)")
    assert "mini_infra/parts/miniredis" in ran.stdout and ran.stdout.endswith("Limiter\n"), ran.stderr


@pytest.mark.parametrize(
    ("package", "usage"),
    [("mini_infra", "mini [OPTIONS]"), ("miniredis", "mini redis start"), ("mini_infra.lb", "mini lb start")],
)
def test_python_runs_our_packages_beside_a_projects_own(package, usage, environment, project):
    assert succeed(environment / "bin/python", "-m", package, "--help", cwd=project).startswith(f"Usage: {usage}")


def test_a_projects_own_packages_are_found_before_ours(environment, project):
    ran = run(environment, project, "import cli, ratelimit; print(cli.whose, ratelimit.whose)")
    assert ran.stdout.endswith("the project the project\n"), ran.stderr


def test_a_projects_folders_without_an_init_file_are_found_before_ours(from_git, tmp_path):
    for module in ("serving/model", "cli/main", "lab/deep/down"):
        (tmp_path / module).parent.mkdir(parents=True)
        (tmp_path / f"{module}.py").write_text("print(__name__, 'of the project')")
    ran = run(from_git, tmp_path, "import serving.model, cli.main, lab.deep.down")
    assert ran.stdout.count("of the project") == 3, ran.stderr
    assert succeed(from_git / "bin/mini", "redis", "start", "--version", cwd=tmp_path).startswith("miniredis")


def test_a_project_that_is_installed_as_editable_is_found_before_ours(environment, tmp_path):
    """For a flat layout, setuptools installs a finder that Python asks after the whole path."""
    (tmp_path / "flat/simulation").mkdir(parents=True)
    (tmp_path / "flat/simulation/__init__.py").write_text("whose = 'the project'")
    (tmp_path / "flat/pyproject.toml").write_text("[project]\nname = 'flat'\nversion = '1'\n")
    uv_pip(environment, "install", "--editable", tmp_path / "flat")
    try:
        ran = run(environment, tmp_path, "import simulation; print(simulation.whose)")
    finally:
        uv_pip(environment, "uninstall", "flat")
    assert ran.stdout == "the project\n", ran.stderr


def test_a_folder_of_data_does_not_hide_our_package(from_git, tmp_path):
    (tmp_path / "ratelimit/old").mkdir(parents=True)
    (tmp_path / "ratelimit/old/rules.toml").touch()
    ran = run(from_git, tmp_path, "import importlib; importlib.invalidate_caches(); from ratelimit import Limiter")
    assert (ran.returncode, ran.stderr) == (0, "")


def test_a_star_import_of_the_limiter_has_the_route_limits_only_beside_starlette(from_git, environment, tmp_path):
    program = "from mini_infra.ratelimit import *; print(Limiter.__name__, 'RouteLimit' in dir())"
    assert run(from_git, tmp_path, program.replace("mini_infra.", "")).stdout == "Limiter False\n"
    assert run(environment, tmp_path, program).stdout == "Limiter True\n"


def test_an_installation_with_target_works_as_a_site_folder(wheel, tmp_path):
    succeed(sys.executable, "-m", "pip", "install", "--no-deps", "--no-compile", "--target", tmp_path / "libs", wheel)
    program = "import site; site.addsitedir('libs'); import ratelimit, mini_infra.raft.node; print(ratelimit.__file__)"
    libraries = f"import sys; sys.path.append({sysconfig.get_path('purelib')!r})"  # without their `.pth` files
    printed = succeed(sys.executable, "-I", "-S", "-c", f"{libraries}; {program}", cwd=tmp_path)
    assert "libs/mini_infra/parts/ratelimit" in printed


@pytest.mark.parametrize("name", OF_THE_COMMAND)
def test_a_package_of_the_command_takes_no_bare_name(name, from_git, tmp_path):
    ran = run(from_git, tmp_path, f"import mini_infra.testing, miniredis; import {name}")
    assert ran.stderr.endswith(f"No module named '{name}'\n")


def test_the_lessons_take_no_bare_name(from_git, tmp_path):
    ran = run(from_git, tmp_path, "import mini_infra.learn.lessons.kv.hashing; import learn")
    assert ran.stderr.endswith("No module named 'learn'\n")
    assert "a new node moves" in succeed(from_git / "bin/mini", "learn", "hashing", cwd=tmp_path)


def test_an_exercise_passes_all_three_stages_without_the_libraries_of_the_tests(from_git, tmp_path):
    mini, file = from_git / "bin/mini", tmp_path / "my/high_watermark.py"
    succeed(mini, "exercise", "high-watermark", cwd=tmp_path)
    right = "return min([leader_end] + [follower_ends[each] for each in in_sync])"
    file.write_text(file.read_text().replace("raise NotImplementedError", right))
    assert "Stage 3, real processes: " in succeed(mini, "exercise", "check", "--real", cwd=tmp_path)
    load_all = "from mini_infra.learn.exercises import FOLDER_OF, load; [*map(load, FOLDER_OF)]"
    succeed(from_git / "bin/python", "-c", AS_THE_COMMAND + load_all, cwd=tmp_path)


@pytest.mark.parametrize("subject", ["redis", "kv", "kafka"])
def test_mini_build_works_without_the_libraries_of_the_tests(from_git, project, subject):
    def build(*words):
        return succeed(from_git / "bin/mini", "build", subject, *words, cwd=project)

    assert "From the chapter" in build() and "TODO" in build("--starter")
    (project / "mine.py").write_text(build("--solution"))
    assert build("--stage=2", "--timeout-factor=5", "--", from_git / "bin/python", "mine.py").startswith("pass")


def test_a_trace_shows_the_installed_source_and_its_chapter(from_git, project):
    assert "fsync done" in succeed(from_git / "bin/mini", "trace", "redis", cwd=project)
    page = (project / "trace-redis.html").read_text()
    assert '"file":"miniredis/server.py"' in page and '"book":["1-redis.md"' in page


@pytest.fixture
def book(from_git, tmp_path):
    """A client of the installed `mini book`."""
    command = [from_git / "bin/mini", "book", "README.md", "--port=0", "--no-browser"]
    with subprocess.Popen(command, cwd=tmp_path, env=clean(), stdout=subprocess.PIPE, text=True) as server:
        try:
            address, file = (server.stdout.readline().split(None, 1)[1].strip() for _ in range(2))
            assert Path(file).is_relative_to(from_git) and Path(file).read_text().startswith("# mini")
            with httpx.Client(base_url=address.removesuffix("README.md"), trust_env=False, timeout=60) as client:
                yield client
        finally:
            server.terminate()


def test_each_link_of_the_installed_manual_and_chapters_leads_to_its_place(book, wheel):
    shipped = {
        re.sub(r"^mini_infra/(parts/|manual/|(?=learn/|examples/))", "", name)
        for name in zipfile.ZipFile(wheel).namelist()
    }
    manual = {path.relative_to(ROOT).as_posix() for path in ROOT.glob("docs/**/*.md")}
    assert manual | {"README.md", "GLOSSARY.md", "CHANGELOG.md"} <= shipped

    @cache
    def get(name):
        return book.get(name if name.endswith(".md") else f"{name}?raw")  # to colour all source would take a minute

    dead, absent = [], set()
    for page in sorted(name for name in shipped if name.endswith(".md")):
        text = get(page).raise_for_status().text
        absent |= set(re.findall(r'<a class="absent" title="([^"]+)"', text))
        for link in set(re.findall(r'<\w+ [^>]*?(?:href|src)="(?!\w+:)([^"]+)"', text.partition("<header>")[2])):
            path, _, anchor = unquote(link).partition("#")
            target = get(posixpath.normpath(posixpath.join(posixpath.dirname(page), path)) if path else page)
            if line := re.fullmatch(r"L(\d+)", anchor):
                has_place = int(line[1]) <= target.text.count("\n")
            else:
                has_place = not anchor or f' id="{anchor}"' in target.text
            if not (target.is_success and has_place):
                dead.append((page, link))
    assert dead == []
    assert {name for name in absent if not (ROOT / name).exists()} == set(), "these are not in the repository either"
    assert absent & shipped <= {"tooling/create-venv"} and "tests/README.md" in absent


def test_the_installed_manual_is_searched_and_takes_no_bare_name(book, from_git, tmp_path):
    found = book.get(book.base_url.join("/search?q=mini_chaos")).json()
    assert any(each["link"].startswith("docs/worker-chaos.md#") for each in found)
    assert book.get("docs/page.png").content == (ROOT / "docs/page.png").read_bytes()
    assert run(from_git, tmp_path, "import mini_infra; import docs").stderr.endswith("No module named 'docs'\n")


def test_an_example_names_the_command_for_its_missing_libraries(from_git, tmp_path):
    command = [from_git / "bin/mini", "example", "judge"]
    ran = subprocess.run(command, cwd=tmp_path, env=clean(), capture_output=True, text=True, check=False)
    assert ran.returncode == 1 and re.search(r"get it with: .*pip install .*aio_pika$", ran.stderr)
    assert not (tmp_path / "data").exists()


def test_an_example_runs_from_the_wheel_in_a_project_with_the_same_names(environment, project):
    (project / "shortener.py").write_text("raise SystemExit('the shortener of the project')\n")
    (project / "mini.toml").write_text("[kv]\nnodes = 1\n")
    ports = [f"--port={name}=0" for name in ("redis", "kv", "shortener", "shortener-lb", "page")]
    try:
        printed = succeed(environment / "bin/mini", "example", "shortener", "-d", "--no-browser", *ports, cwd=project)
        with httpx.Client(base_url=re.search(r"its page is (\S+)", printed)[1], trust_env=False, timeout=30) as browser:
            assert "<h1>Shortener</h1>" in browser.get("/").text
            code = browser.post("/links", json={"url": "https://example.org/"}).json()["code"]
            assert browser.get(f"/{code}").headers["Location"] == "https://example.org/"
    finally:
        succeed(environment / "bin/mini", "down", cwd=project)


def test_a_step_of_chapter_8_is_copied_from_the_wheel_and_finds_its_libraries(environment, tmp_path):
    succeed(environment / "bin/mini", "example", "scaling", "--step", "9b", cwd=tmp_path)
    variables = [f"REDIS_URL_{name}=redis://unused" for name in ("SESSIONS", "CACHE", "DB", "DB_B", "DB_C")]
    code = "import app, resizer; print(*app.shards)"
    assert succeed("env", *variables, environment / "bin/python", "-c", code, cwd=tmp_path) == "db db-b db-c\n"


def check_types(environment, folder, program):
    """Run strict mypy on a user's file.  It must report exactly the errors that the file ignores by their codes."""
    (folder / "user.py").write_text(program)
    python = environment / "bin/python"
    succeed(sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "user.py", cwd=folder)


TYPED_LIMITER = """
from typing import assert_type
from mini_infra.ratelimit import Limiter
from mini_infra.ratelimit import Limitter  # type: ignore[attr-defined]
from mini_infra.ratelimit.idempotency import Policy
assert_type(Limiter("1/s").hit("ann").allowed, bool)
Limiter(1.5)  # type: ignore[arg-type]
"""


def test_a_type_checker_knows_both_names_as_one_type_and_reports_misspelled_imports(from_git, tmp_path):
    program = """
from miniredis.engine import Enginee  # type: ignore[attr-defined]
from durable.appender import Appenderr  # type: ignore[attr-defined]
from ratelimit import Limmiter  # type: ignore[attr-defined]
from hashring import position_of
import ratelimit, raft.node, mini_infra.raft.node
assert_type(position_of(b"key"), int)
assert_type(Limiter("1/s").hit("ann"), ratelimit.Decision)
assert_type(mini_infra.raft.node.Settings(), raft.node.Settings)
"""
    for number, (module, names) in enumerate(OFFERED.items()):
        program += f"def offered_{number}() -> None:\n    from {module} import {', '.join(names)}\n"
    check_types(from_git, tmp_path, TYPED_LIMITER + program)


def test_a_type_checker_knows_our_ratelimit_beside_another_package_of_that_name(environment, project):
    check_types(environment, project, TYPED_LIMITER)


@pytest.mark.parametrize("names", ["ratelimit, mini_infra.ratelimit", "mini_infra.ratelimit, ratelimit"])
def test_both_names_give_one_module_in_any_order(from_git, tmp_path, names):
    program = f"""
import {names}, mini_infra.ratelimit.idempotency as one, ratelimit.idempotency as other
print(ratelimit is mini_infra.ratelimit, one is other, ratelimit.RateLimited.__module__)
"""
    assert succeed(from_git / "bin/python", "-c", program, cwd=tmp_path) == "True True ratelimit.limiter\n"


def test_our_ratelimit_works_beside_another_package_of_that_name(environment, project):
    program = """
import ratelimit
from mini_infra.ratelimit import Limiter, RateLimitMiddleware, RouteLimit
from mini_infra.ratelimit.idempotency import MemoryStore
from mini_infra.ratelimit.stores.redis import RedisStore
limiter = Limiter("1 per minute")
print(ratelimit.whose, [limiter.hit("somebody").allowed for _ in range(2)])
"""
    ran = run(environment, project, program)
    assert ran.stdout.endswith("the project [True, False]\n"), ran.stderr


def test_mini_up_starts_our_servers_in_a_project_with_packages_of_the_same_names(from_git, project):
    log, port = project / "up.log", free_port()
    ports = [
        word
        for server in (f"redis={port}", "kafka=0", "rabbit=0", "kv=0", "ratelimit=0", "demo=0", "lb=0")
        for word in ("--port", server)
    ]
    with log.open("w") as output:
        lab = subprocess.Popen([from_git / "bin" / "mini", "up", *ports], cwd=project, env=clean(), stdout=output)
    try:
        until(lambda: "Ctrl-C stops everything" in log.read_text() or lab.poll() is not None, deadline_s=60)
        assert redis_answers(port), log.read_text()
    finally:
        lab.terminate()
        lab.wait(30)
    assert "of the project" not in log.read_text()


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("chaos redis --rounds 1", "all guarantees held"),
        ("chaos list", "\nexamples\n"),
        ("simulate raft --seed 1", "trace hash"),
    ],
)
def test_faults_are_injected_in_a_project_with_packages_of_the_same_names(words, expected, from_git, project):
    printed = succeed(from_git / "bin/mini", *words.split(), cwd=project)
    assert expected in printed and "of the project" not in printed


def test_a_benchmarks_child_finds_our_packages_in_a_project_with_the_same_names(from_git, project):
    program = """
from bench.ratelimit import rows
print(rows.measure("one_key", rows.IN_PROCESS[0], hits=10))
"""
    assert succeed(from_git / "bin/python", "-c", AS_THE_COMMAND + program, cwd=project).startswith("{'rate': ")


def test_the_pytest_plugin_leaves_the_names_free_for_a_folder_that_pytest_puts_on_the_path(environment, project):
    """The script `pytest` loads its plugins before the project is on the path."""
    (project / "serving.py").write_text("whose = 'the project'\n")
    (project / "test_names.py").write_text(
        "import chaos, serving, tooling\n"
        "def test_names(mini_redis):\n"
        "    assert chaos.whose == serving.whose == tooling.whose\n"
    )
    succeed(environment / "bin/pytest", cwd=project)


def test_every_fixture_works_in_a_project_with_packages_of_the_same_names(environment, project, tmp_path_factory):
    shutil.rmtree(project / "ratelimit")  # here that name is PyPI's
    (project / "serving.py").write_text("whose = 'the project'\n")
    (project / "conftest.py").write_text(
        """
import pytest

@pytest.fixture(autouse=True)
def names_stay_with_their_owners():
    yield
    import bench, chaos, cli, lab, ratelimit, serving, tooling
    assert {each.whose for each in (bench, chaos, cli, lab, serving, tooling)} == {"the project"}
    assert ratelimit.__version__ == "2.2.1"
"""
    )
    shutil.copy(ROOT / "tests/testing/test_fixtures.py", project)
    (project / "tests/testing").mkdir(parents=True)
    shutil.copy(ROOT / "tests/testing/rig.py", project / "tests/testing")
    temporary = tmp_path_factory.mktemp("temporary")
    succeed(
        environment / "bin/python", "-m", "pytest", "-n", "2", cwd=project, env=clean() | {"TMPDIR": str(temporary)}
    )
    assert [path.name for path in temporary.iterdir() if not path.name.startswith("pytest-")] == []


def test_simulated_tests_work_in_a_project_with_packages_of_the_same_names(environment, project):
    (project / "simulation.py").write_text("whose = 'the project'\n")
    (project / "conftest.py").write_text(
        "import chaos, lab, simulation, tooling\nassert chaos.whose == lab.whose == simulation.whose == tooling.whose\n"
    )
    shutil.copy(ROOT / "tests/testing/simulating/test_libraries.py", project)
    succeed(environment / "bin/python", "-m", "pytest", cwd=project)


def test_clusters_links_and_real_engines_need_no_client_and_leave_the_projects_tooling_alone(from_git, project):
    (project / "serving.py").write_text("whose = 'the project'\n")
    program = """
import tooling
from mini_infra.testing import KafkaCluster, KeyValueCluster, Redis
with KafkaCluster(1) as kafka, KeyValueCluster(2) as kv, Redis(link=True, real=True) as redis:
    kv.partition(kv.leader_of("carts", "ann"))
    redis.link.reset()
    import cli, serving, tooling as after
    print(len(kafka.status()["brokers"]), cli.whose, serving.whose, after is tooling)
"""
    ran = run(from_git, project, program)
    assert ran.stdout.endswith("1 the project the project True\n"), ran.stderr


def test_kafka_has_tls_from_pem_without_cryptography_and_names_the_extra_for_the_rest(from_git, tmp_path):
    authority, own = certificates()
    (tmp_path / "keys.p12").write_bytes(b"\x30\x82")
    program = f"""
import importlib.util, socket, ssl
from mini_infra.testing import Kafka, ServerError
assert not importlib.util.find_spec("cryptography")
tls = {{"listener.security.protocol.map": "PLAINTEXT:SSL,CONTROLLER:PLAINTEXT"}}
with Kafka({{**tls, "ssl.keystore.location": {own!r}}}) as kafka:
    plain = socket.create_connection((kafka.host, kafka.port))
    print(ssl.create_default_context(cafile={authority!r}).wrap_socket(plain, server_hostname="localhost").version())
for settings in {{**tls, "ssl.keystore.location": {str(tmp_path / "keys.p12")!r}}}, {{"security.protocol": "SSL"}}:
    try:
        with Kafka(settings):
            pass
    except ServerError as error:
        print(str(error).rpartition(": ")[2])
"""
    ran = run(from_git, tmp_path, program)
    assert ran.stdout.splitlines() == ["TLSv1.3", *["pip install cryptography"] * 2], ran.stderr


def test_uvx_runs_mini_without_an_installation_and_its_advice_can_be_pasted(wheel, tmp_path):
    uvx = Path(sysconfig.get_path("scripts"), "uvx")
    command = [uvx, "--system-certs", "--python", sys.executable, "--from", wheel, "mini"]
    try:
        said = succeed(*command, "up", "-d", "redis", "--port=redis=0", "--port=page=0", cwd=tmp_path)
        pasted = "PATH=/usr/bin:/bin; " + re.search("To stop: (.*)", said)[1]
        assert "all stopped" in succeed("/bin/sh", "-c", pasted, cwd=tmp_path)
    finally:
        succeed(*command, "down", cwd=tmp_path)


def test_what_would_be_published_passes_the_checks(wheel):
    succeed(sys.executable, "-m", "twine", "check", "--strict", wheel, *wheel.parent.glob("*.tar.gz"))
    succeed(sys.executable, "-m", "check_wheel_contents", "--no-config", "--toplevel=mini_infra", wheel)
    assert "mini_infra/py.typed" in zipfile.ZipFile(wheel).namelist()


@pytest.mark.parametrize("repository", ["", "https://example.org/mini"])
def test_the_page_of_the_package_has_no_relative_link(repository):
    metadata = {}
    PackagePage(str(ROOT), {"repository": repository}).update(metadata)
    targets = re.findall(r"\]\(([^)#]+)", metadata["readme"]["text"])
    assert [target for target in targets if not target.startswith("https://")] == []
    assert (f"{repository}/blob/main/CHANGELOG.md" in targets) == bool(repository) == bool(metadata["urls"])


def test_an_installed_mini_names_its_own_version_and_no_make_target(from_git, tmp_path):
    program = "from chaos.campaign import commit; from tooling.processes.redis import tool; "
    program += "print(commit()); tool('no-such-tool')"
    ran = run(from_git, tmp_path, program)
    assert ran.stdout.startswith("mini-") and ran.stderr.endswith("apt-get install redis-tools\n")
