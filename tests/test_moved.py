"""Programs may import a module by the name that it had before it moved.  test_installed.py tries that from the wheel."""

import ast
import re
import subprocess
import sys
from importlib import import_module
from importlib.util import resolve_name
from pathlib import Path
from unittest.mock import patch

import pytest

from mini_former.attributes import former as former_names
from mini_former.attributes import places_of
from mini_former.tables import MOVED, NAMES, SPLIT
from tests.test_layers import PACKAGES, ROOT, import_statements, name_of, sources


def python(*words, cwd):
    """Run Python in a folder outside the checkout, and return what it prints."""
    done = subprocess.run([sys.executable, *words], cwd=cwd, capture_output=True, text=True)
    return done.stdout + done.stderr


def test_both_names_give_the_same_module():
    for former in MOVED.keys() - SPLIT.keys():
        module = import_module(former)
        assert module is import_module(MOVED[former]) and module.__spec__.name == MOVED[former]


def test_a_patch_of_a_split_module_reaches_the_part_that_has_the_name():
    former, part = import_module("lab.servers"), import_module("lab.processes.lb")
    with patch.object(former, "LB_TOML", "changed"):
        assert (former.LB_TOML, part.LB_TOML) == ("changed", "changed")
    assert former.LB_TOML == part.LB_TOML != "changed"


def test_a_name_that_has_left_its_module_is_the_same_object_in_both():
    from miniredis.errors import unknown_command as present
    from miniredis.session import unknown_command as former

    assert former is present


def test_a_name_that_has_left_its_module_can_be_patched_there():
    session = import_module("miniredis.session")
    with patch.object(session, "SHOWN_MAX", 1):
        assert session.SHOWN_MAX == 1
    assert session.SHOWN_MAX == 128


@pytest.mark.parametrize("name", NAMES)
def test_a_module_with_former_names_refuses_other_names_as_usual(name):
    with pytest.raises(AttributeError, match=f"^module '{name}' has no attribute 'no_such_name'$"):
        _ = import_module(name).no_such_name


@pytest.mark.parametrize("name", NAMES)
def test_each_former_name_leads_to_its_present_one_and_is_not_defined_too(name):
    module = import_module(name)
    for former, (home, present) in places_of(name).items():
        assert former not in vars(module)
        assert getattr(module, former) is vars(import_module(home))[present]
    assert Path(module.__file__).read_text().endswith("\nkeep_former_names(globals())\n")


def test_a_moved_module_is_still_an_attribute_of_its_package(monkeypatch):
    """A program may have relied on `import minikafka.node` to import it."""
    package = import_module("minikafka")
    monkeypatch.delitem(vars(package), "addresses", raising=False)
    assert package.addresses is import_module(MOVED["minikafka.addresses"])


def test_a_module_that_runs_as_the_main_program_refuses_names_as_usual():
    with pytest.raises(AttributeError):
        former_names("__main__")("no_such_name")


def test_a_star_imports_the_present_and_the_former_names():
    names = {}
    exec("from miniredis.session import *", names)
    assert {"Session", "unknown_command"} <= names.keys()


@pytest.mark.parametrize("package", PACKAGES)
def test_our_source_imports_only_present_names(package):
    wrong = []
    for path in sources(package):
        if name_of(path).startswith("mini_infra/former/"):
            continue
        for node in import_statements(path):
            if isinstance(node, ast.ImportFrom):
                module = resolve_name(
                    "." * node.level + (node.module or ""), ".".join(path.relative_to(ROOT).parts[:-1])
                )
                wrong += [
                    f"{name_of(path)}: {module}.{alias.name}"
                    for alias in node.names
                    if {module, f"{module}.{alias.name}"} & MOVED.keys()
                    or (module in NAMES and alias.name not in vars(import_module(module)))
                    or alias.asname == alias.name
                ]
    assert wrong == []


@pytest.mark.smoke
def test_no_server_imports_mini_infra(tmp_path):
    servers = "kvstore.main, lb.main, minikafka.main, minirabbit.server, miniredis.main, ratelimit.server"
    assert python("-c", f"import sys, {servers}; print('mini_infra' in sys.modules)", cwd=tmp_path) == "False\n"


def test_a_former_package_does_not_replace_the_folders_of_the_present_one():
    import_module("lab.benchmarks.kafka")
    assert import_module("lab.bench").kafka.__name__ == "lab.bench.kafka"


@pytest.mark.slow
@pytest.mark.parametrize("former", ["scenarios.resp", "testbeds.lessons.hashing_stage", "ratelimit.failing"])
def test_a_former_name_may_be_the_first_import(former, tmp_path):
    assert python("-c", f"import {former}; print({former}.__name__)", cwd=tmp_path) in {
        MOVED[former] + "\n",
        former + "\n",
    }


@pytest.mark.slow
def test_a_former_name_runs_as_a_program(tmp_path):
    assert "Run Debian's RabbitMQ" in python("-m", "lab.rabbit_peers", "--help", cwd=tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("own", ["scenarios/__init__.py", "scenarios/mine.py", "scenarios.py"])
def test_a_former_name_does_not_reach_into_the_projects_own_package(own, tmp_path):
    (tmp_path / own).parent.mkdir(exist_ok=True)
    (tmp_path / own).touch()
    assert "No module named 'scenarios.resp'" in python("-c", "import lab, scenarios.resp", cwd=tmp_path)


@pytest.mark.slow
def test_what_an_older_checkout_left_behind_does_not_hide_a_former_name(tmp_path):
    (tmp_path / "scenarios/__pycache__").mkdir(parents=True)
    (tmp_path / "scenarios/__pycache__/resp.cpython-311.pyc").touch()
    assert python("-c", "import scenarios.resp", cwd=tmp_path) == ""


@pytest.mark.parametrize("package", PACKAGES)
def test_no_module_shows_type_checkers_a_getattr(package):
    """A type checker accepts any misspelled import from a module that has `__getattr__`."""
    assert [path for path in sources(package) if re.search(r"(?m)^(def )?__getattr__", path.read_text())] == []


@pytest.mark.parametrize("name", ["ratelimit", "ratelimit.stores.memory", "ratelimit.redis_store", "raft.node"])
def test_a_name_below_mini_infra_gives_the_same_module(name):
    assert import_module(f"mini_infra.{name}") is import_module(name)


def test_a_name_below_mini_infra_does_not_replace_a_function_that_is_named_like_its_module():
    assert import_module("mini_infra.minikafka.handlers.produce").produce is import_module("minikafka.handlers").produce


@pytest.mark.slow
def test_a_name_below_mini_infra_runs_as_a_program(tmp_path):
    assert python("-m", "mini_infra.cli.main", "--version", cwd=tmp_path).startswith("mini 0.")


@pytest.mark.slow
def test_a_stand_in_for_the_bare_name_does_not_hide_the_name_below_mini_infra(tmp_path):
    program = "import sys; sys.modules['ratelimit'] = type(sys)('fake'); from mini_infra.ratelimit import Limiter"
    assert python("-c", program, cwd=tmp_path) == ""
