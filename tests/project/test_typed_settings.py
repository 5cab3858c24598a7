"""The typed views of the settings are fresh, are in use, and make mypy find a mistyped setting."""

import re
import subprocess
import sys

import pytest

from tests.project.rig import name_of, sources
from tests.project.typed_settings import ROOT, VIEWS, table_at, text_of

TABLES = {name: place for classes in VIEWS.values() for name, place in classes.items()}


@pytest.mark.smoke
@pytest.mark.parametrize("file", VIEWS)
def test_the_view_is_fresh(file):
    assert (ROOT / file).read_text() == text_of(file), "Run `make settings`."


@pytest.mark.parametrize("name", TABLES)
def test_the_table_loads_its_view(name):
    assert table_at(TABLES[name]).view.__name__ == name


@pytest.mark.parametrize("package", sorted({file.partition("/")[0] for file in VIEWS}))
def test_a_server_does_not_use_settings_without_types(package):
    untyped = re.compile(r"settings\w*: Any\b|from serving\.config import (\([^)]*|.*)\bSettings\b")
    assert [name_of(path) for path in sources(package) if untyped.search(path.read_text())] == []


@pytest.mark.processes
def test_mypy_finds_a_mistyped_name_and_a_wrong_type(tmp_path):
    (tmp_path / "mistakes.py").write_text(
        "from kvstore.options import OPTIONS\n"
        "settings = OPTIONS.load()\n"
        "right: str = settings.name\n"
        "wrong: int = settings.name\n"
        "print(settings.nmae)\n"
        "settings.nmae = 'n2'\n"
    )
    command = [sys.executable, "-m", "mypy", "--cache-dir", tmp_path, tmp_path / "mistakes.py"]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stdout
    assert re.findall(r"py:(\d+): error.*\[(.+)\]", output) == [
        ("4", "assignment"),
        ("5", "attr-defined"),
        ("6", "attr-defined"),
    ]
