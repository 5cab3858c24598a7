"""The conventions that can be checked: who may import whom, and that server code can be simulated.

docs/architecture.md explains the layers.

An import of a higher layer could make a codec depend on sockets.  A call of `open()` in a server would make a
simulation touch the real disk.  These tests find both mistakes.
"""

import ast
import re
import subprocess
import sys
from fnmatch import fnmatch
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.project.rig import LAYERS, PACKAGES, ROOT, import_statements, name_of, sources

IMPORTS_ONLY = {
    "examples": {"ratelimit"},
    "hashring": set(),
    "kvstore": {"durable", "hashring", "serving"},
    "lb": {"hashring", "ratelimit", "serving"},
    "minikafka": {"durable", "raft", "serving"},
    "minirabbit": {"durable", "raft", "serving"},
    "miniredis": {"durable", "serving"},
    "ratelimit": {"serving"},
}
"""These packages may import less than all that lies below them."""

ENTRY_POINTS = {
    "mini_infra/__main__.py": "cli",
    "kvstore/__main__.py": "mini_infra",
    "lb/__main__.py": "mini_infra",
    "minikafka/__main__.py": "mini_infra",
    "minirabbit/__main__.py": "mini_infra",
    "miniredis/__main__.py": "mini_infra",
    "ratelimit/__main__.py": "mini_infra",
}
"""The only files that import a higher package, each with that package."""

SERVING_SEEN_BY = {
    "server.py",
    "main.py",
    "options.py",
    "listening.py",
    "machine.py",
    "metrics.py",
    "node.py",
    "peer_link.py",
    "sites.py",
}
"""Files of a server that may use all of `serving`; the others only its clock and its settings, which are handed down."""
SERVING_SEEN_IN_LB = {"lb/fast/acceptor.py", "lb/legs/leg.py", "lb/frontend.py", "lb/admin/site.py"}
SERVING_SEEN_IN_LB |= {"lb/l7/backend_connection.py", "lb/legs/client_leg.py"}
"""The balancer's connections, and what they are handed."""
CONNECTIONS = {
    "minikafka/network/client_connection.py",
    "minikafka/network/paced_connection.py",
    "minikafka/network/zero_copy.py",
    "minirabbit/client_socket.py",
    "minirabbit/cluster/links.py",
    "minirabbit/cluster/port.py",
    "miniredis/client.py",
    "miniredis/cluster/sockets.py",
    "miniredis/process/sleeping.py",
    "miniredis/replication/connection.py",
    "kvstore/network/peers.py",
    "kvstore/api/redis_connection.py",
}
HTTP_SITES = {"minirabbit/management/site.py", "ratelimit/service/http_api.py"}
HANDED_DOWN = {"serving.clock", "serving.config", "serving.background", "serving.encodings", "serving.kinds"}
HANDED_DOWN |= {"serving.advancing", "serving.regex.patterns", "serving.regex.position_sets", "serving.words"}
HANDED_DOWN |= {"serving.documents", "serving.garbage", "serving.resolver", "serving.shrinking"}
HANDED_DOWN |= {
    "serving.regex.bounded_search",
    "serving.regex.cpu_limit",
    "serving.reserved_files",
    "ratelimit.matching.credentials",
}
ASKS_THE_SYSTEM = {"miniredis/persistence/fork_snapshotter.py"}

MEETS_THE_MACHINE = {
    "durable/real_disk.py",  # the Disk of production
    "durable/fsync_threads.py",  # its threads for fsync
    "durable/freeing.py",  # its thread that closes deleted files
    "durable/mapped_file.py",  # its views
    "durable/system.py",  # its syncs and locks
    "lb/fast/acceptor.py",  # real sockets only; a simulated one stays with the loop
    "lb/machine.py",  # the files that lb.toml names, the access log, the real clocks
    "minikafka/compaction/child.py",  # the process that compacts large logs
    "minikafka/network/zero_copy.py",  # real files only; a simulated disk has no mappings
    "minikafka/security/tls.py",  # key stores, and the pipe through which `ssl` reads a key
    "miniredis/process/file_claims.py",  # a lock on the data folder
    "miniredis/process/working_folder.py",  # the working directory
    "miniredis/process/machine.py",  # INFO about the process, CONFIG REWRITE
    "miniredis/main.py",  # chooses the real clock, random generator and disk
    "miniredis/persistence/fork_snapshotter.py",  # fork
    "miniredis/sentinel/main.py",  # the resolver, and a file that cannot be replaced
    "ratelimit/clock.py",  # the library's clock, where nobody hands one in
    "ratelimit/stores/call_queue.py",  # a thread waits for a connection of redis-py's pool
    "ratelimit/limiter.py",  # a library's way to wait, when nothing else is handed in
    "ratelimit/stores/shards.py",  # locks: its callers may be threads
    "ratelimit/stores/last_seen.py",  # the same
    "ratelimit/stores/redis_link.py",  # the same
    "ratelimit/idempotency/memory_store.py",  # the same
    "ratelimit/lines.py",  # the same
    "ratelimit/config/watched_file.py",  # the file of rules
    "serving/regex/cpu_limit.py",  # only a signal can interrupt `re`
    "serving/clock.py",  # the Clock of production
    "serving/listener.py",  # certificates, permissions of a Unix socket
    "serving/log_handlers.py",  # the log file
    "serving/program.py",  # the configuration file, the environment, signals
    "serving/open_files.py",  # the mode of a new log file
    "serving/reserved_files.py",  # the pause between two warnings
    "serving/resolver.py",  # a thread for each lookup
    "serving/taken_ports.py",  # a probe of a real port
    "serving/system.py",  # a netlink socket, to ask Linux about a connection
    "serving/rescue.py",  # sockets, while the loop stands still
    "serving/kernel_buffers.py",
    "serving/admin.py",
}
"""The modules that may use files, clocks, threads and processes.  A simulation omits or replaces them."""

FORBIDDEN_CALLS = {
    "open", "time.time", "time.time_ns", "time.monotonic", "time.monotonic_ns", "time.perf_counter", "time.sleep",
    "os.open", "os.write", "os.read", "os.fork", "os.fsync", "os.urandom", "os.rename", "os.unlink", "os.remove",
    "random.random", "random.randint", "random.choice", "random.shuffle", "random.seed", "random.getrandbits",
    "datetime.now", "datetime.utcnow", "uuid.uuid4", "secrets.token_bytes", "threading.Thread",
    "subprocess.run", "subprocess.Popen", "socket.socket", "Path.open", "tempfile.mkstemp",
}  # fmt: skip


class Source(NamedTuple):
    """What the rules need to know of a file.  To keep all syntax trees would slow the garbage collector down."""

    has_docstring: bool
    imports: list[tuple[str, bool]]  # the module, and whether only type checkers import it
    plain_imports: set[str]  # the modules behind `import`, without `from`
    targets: set[str]  # the full name of all that it imports, also with `our_module`
    calls: list[str]  # as they are written, if they have the form `name` or `name.name`


@cache
def read(path: Path) -> Source:
    tree, for_types = ast.parse(path.read_text()), set()
    source = Source(ast.get_docstring(tree) is not None, [], set(), set(), [])
    for node in ast.walk(tree):
        match node:
            case ast.Call(
                func=ast.Name(id="our_module"),
                args=[ast.Constant(value=module) | ast.JoinedStr(values=[ast.Constant(value=module), *_])],
            ):
                source.targets.add(module)
            case ast.Call(func=ast.Name(id=name)):
                source.calls.append(name)
            case ast.Call(func=ast.Attribute(value=ast.Name(id=owner), attr=name)):
                source.calls.append(f"{owner}.{name}")
            case ast.If(test=ast.Name(id="TYPE_CHECKING")):
                for_types.update(ast.walk(node))
            case ast.ImportFrom(module=module, names=names, level=0):
                source.targets.update(f"{module}.{alias.name}" for alias in names)
                source.imports.append((module, node in for_types))
            case ast.Import(names=names):
                source.targets.update(alias.name for alias in names)
                source.imports.extend((alias.name, node in for_types) for alias in names)
                source.plain_imports.update(alias.name for alias in names)
    return source


def imports(path: Path) -> list[tuple[str, bool]]:
    return read(path).imports


def package_of(name: str) -> str:
    """Return the top package of a dotted name.  `mini_infra.learn` is another name of `learn`, and so for all packages."""
    unprefixed = name.removeprefix("mini_infra.").partition(".")[0]
    return unprefixed if unprefixed in PACKAGES else name.partition(".")[0]


def packages_below(package: str) -> set[str]:
    row = next(row for row, layer in enumerate(LAYERS) if package in layer)
    return {lower for layer in LAYERS[row + 1 :] for lower in layer}


def test_each_top_package_is_in_one_layer():
    assert list(PACKAGES) == sorted({path.parent.name for path in ROOT.glob("*/__init__.py")} - {"tests"})


@pytest.mark.parametrize("package", PACKAGES)
def test_a_package_imports_only_lower_packages(package):
    allowed = packages_below(package) & IMPORTS_ONLY.get(package, set(PACKAGES))
    for path in sources(package):
        file = name_of(path)
        imported = set(map(package_of, read(path).targets)) & set(PACKAGES)
        climbing = imported - allowed - {package}
        assert climbing == ({ENTRY_POINTS[file]} if file in ENTRY_POINTS else set()), file


def test_only_an_entry_point_imports_an_entry_point():
    importers = {
        name_of(path)
        for path in sources(*PACKAGES)
        if any("__main__" in target.split(".") for target in read(path).targets)
    }
    assert importers <= ENTRY_POINTS.keys()


MAY_IMPORT_PRIVATE_NAMES = ("chaos/*/planted_bugs.py", "learn/exercises/*")
"""Planted bugs and exercises replace private functions."""


def private_imports(path: Path) -> list[str]:
    """Return the `_names` that a file imports from our modules."""
    found = []
    for node in import_statements(path):
        if isinstance(node, ast.Import) or (node.level == 0 and node.module.partition(".")[0] not in PACKAGES):
            continue
        found += [alias.name for alias in node.names if alias.name.startswith("_") and not alias.name.endswith("__")]
    return found


def test_no_file_imports_a_private_name_of_another():
    wrong = [
        f"{name_of(path)} imports {name}"
        for path in sources(*PACKAGES)
        if not any(fnmatch(name_of(path), pattern) for pattern in MAY_IMPORT_PRIVATE_NAMES)
        for name in private_imports(path)
    ]
    assert wrong == []


def test_only_our_own_private_names_count(tmp_path):
    (tmp_path / "sample.py").write_text(
        "from .shared import plain, _relative\n"
        "from re import _parser\n"
        "def late():\n"
        "    from serving.garbage import _absolute as renamed\n"
    )
    assert private_imports(tmp_path / "sample.py") == ["_relative", "_absolute"]


def modules_loaded_by(module: str) -> list[str]:
    code = f"import sys, {module}; print(*sys.modules)"
    return subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True).split()


def test_no_test_file_is_imported():
    """What several tests share belongs in their folder's rig.py, or in conftest.py if it is a fixture."""
    imports = re.compile(r"(?m)^ *(?:import tests.*|from tests\S* import (?:\([^)]*\)|.*))")
    wrong = [
        f"{name_of(path)}: {statement}"
        for path in sources("tests")
        for statement in imports.findall(path.read_text())
        if re.search(r"\btest_", statement)
    ]
    assert wrong == []


@pytest.mark.smoke
def test_the_pytest_plugin_loads_no_chaos_tools():
    loaded = modules_loaded_by("mini_infra.testing.plugin")
    assert [name for name in loaded if name.startswith("mini_infra.testing.chaos")] == []


@pytest.mark.smoke
@pytest.mark.parametrize("module", ["mini_infra.testing.plugin", "mini_infra.servers"])
def test_the_plugin_and_the_fixtures_load_no_package_whose_name_a_project_may_have(module):
    """pytest loads the plugin before the project is on the path.  The project would then get our package for its own."""
    assert set(map(package_of, modules_loaded_by(module))) & set(PACKAGES) == {"mini_infra"}


@pytest.mark.smoke
def test_importing_the_fixtures_loads_neither_the_plugin_nor_the_simulated_tests():
    loaded = modules_loaded_by("mini_infra.servers")
    runners = ("mini_infra.testing.plugin", "mini_infra.testing.simulating.")
    assert [name for name in loaded if name.startswith(runners)] == ["mini_infra.testing.simulating.decorator"]


SEES_THE_SERVER = ("simulated", "host", "invariants", "planted", "shop")
"""How the names of those files in chaos begin that may import the code under test."""
UNDER_TEST = {"durable", "hashring", "kvstore", "lb", "minikafka", "minirabbit", "miniredis", "raft", "ratelimit"}


def test_clients_and_checkers_share_no_code_with_a_server():
    wrong = [
        f"{name_of(path)} imports {module}"
        for path in sources("chaos")
        for module, _ in imports(path)
        if module.partition(".")[0] in UNDER_TEST and not path.name.startswith(SEES_THE_SERVER)
    ]
    assert wrong == []


@pytest.mark.parametrize("path", sorted((ROOT / "miniredis" / "wire").glob("*.py")), ids=name_of)
def test_a_codec_knows_no_socket_no_loop_and_no_engine(path):
    modules = {module for module, _ in imports(path)}
    assert not modules & {"asyncio", "socket", "selectors", "threading", "time", "random"}
    ours = {module for module in modules if module.partition(".")[0] in PACKAGES}
    assert ours - {"serving.words"} <= {
        "miniredis.errors",
        "miniredis.numbers",
        "miniredis.wire.input_buffer",
        "miniredis.wire.requests",
        "miniredis.wire.replies",
    }


@pytest.mark.parametrize("path", sorted((ROOT / "minikafka" / "wire").rglob("*.py")), ids=name_of)
def test_kafkas_codec_knows_nothing_but_the_spec(path):
    modules = {module for module, _ in imports(path)}
    assert not modules & {"asyncio", "socket", "selectors", "threading", "time", "random"}
    ours = {module for module in modules if module.partition(".")[0] in PACKAGES}
    assert all(module.startswith("minikafka.wire") for module in ours)


@pytest.mark.parametrize("path", sorted((ROOT / "minirabbit" / "wire").glob("*.py")), ids=name_of)
def test_rabbits_codec_knows_nothing_but_the_spec(path):
    modules = {module for module, _ in imports(path)}
    assert not modules & {"asyncio", "socket", "selectors", "threading", "time", "random"}
    ours = {module for module in modules if module.partition(".")[0] in PACKAGES}
    assert all(module.startswith("minirabbit.wire") or module == "minirabbit.errors" for module in ours)


@pytest.mark.parametrize(
    "path",
    sources("miniredis", "minikafka", "minirabbit", "raft", "ratelimit", "lb", "hashring", "kvstore"),
    ids=name_of,
)
def test_the_engine_is_handed_what_it_needs_of_the_machine(path):
    if path.name in SERVING_SEEN_BY or name_of(path) in SERVING_SEEN_IN_LB | CONNECTIONS | HTTP_SITES | ASKS_THE_SYSTEM:
        return
    wrong = {module for module, for_types in imports(path) if module.startswith("serving") and not for_types}
    assert wrong <= HANDED_DOWN


LB_WITHOUT_IO = (
    "pool.py",
    "backend.py",
    "sticky.py",
    "retries.py",
    "request_queue.py",
    "fast/usual_heads.py",
    "health/checks.py",
    "health/ejection.py",
)


@pytest.mark.parametrize(
    "path",
    [*sources("hashring", "lb/wire", "lb/balancing"), *(ROOT / "lb" / name for name in LB_WITHOUT_IO)],
    ids=name_of,
)
def test_the_balancers_codecs_and_choices_know_no_socket_and_no_clock(path):
    assert not {module for module, _ in imports(path)} & {"asyncio", "socket", "selectors", "threading", "time"}


KVSTORE_WITHOUT_IO = ("versions", "replica", "repair/merkle", "cluster/ring", "cluster/membership", "cluster/buckets")


@pytest.mark.parametrize(
    "path",
    [*sources("kvstore/wire", "kvstore/requests"), *(ROOT / f"kvstore/{name}.py" for name in KVSTORE_WITHOUT_IO)],
    ids=name_of,
)
def test_the_stores_codecs_and_algorithms_know_no_socket_and_no_clock(path):
    assert not {module for module, _ in imports(path)} & {"asyncio", "socket", "selectors", "threading", "time"}


@pytest.mark.parametrize(
    "path",
    sources(
        "miniredis", "minikafka", "minirabbit", "raft", "ratelimit", "lb", "hashring", "kvstore", "durable", "serving"
    ),
    ids=name_of,
)
def test_server_code_can_be_simulated(path):
    """Only the modules in MEETS_THE_MACHINE use a clock, random generator, file or thread that was not handed in."""
    if name_of(path) in MEETS_THE_MACHINE:
        return
    named = read(path).plain_imports
    known = {"open", *(call for call in FORBIDDEN_CALLS if call.partition(".")[0] in named | {"datetime", "Path"})}
    assert [call for call in read(path).calls if call in known] == []
    hidden = {module for module, _ in imports(path)} & {"threading", "subprocess", "multiprocessing", "uvloop"}
    assert not hidden


def test_the_modules_that_may_use_the_os_exist():
    assert [name for name in MEETS_THE_MACHINE if not (ROOT / name).exists()] == []


def test_every_module_says_what_it_is():
    silent = [name_of(path) for path in sources(*PACKAGES) if path.stat().st_size and not read(path).has_docstring]
    assert silent == []
