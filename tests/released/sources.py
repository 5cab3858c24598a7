"""The source that a process runs: this tree, a release from the repository's history, or a copy with a planted bug."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from mini_infra.our_packages import NAMES
from tooling.processes.child import ROOT, Child

COMMITS = {
    "0.1.0": "b335aec",
    "0.2.0": "4cbee93",
    "0.3.0": "9f6d6358",
    "0.4.0": "134e189d",
    "0.5.0": "81948547",
    "0.6.0": "b0b47ef8",
    "0.7.0": "83a59e2b",
    "0.8.0": "c2b1cf31",
    "0.9.0": "abc408fd",
    "0.10.0": "be702212",
    "0.11.0": "6fed682d",
    "0.12.0": "f4eb2e5b",
    "0.13.0": "b0e01016",
    "0.14.0": "0813e071",
    "0.15.0": "7e595de8",
    "0.16.0": "e4d1027c",
    "0.17.0": "332a93bf",
    "0.18.0": "f5e83d1e",
}
"""All releases, the oldest first.  The folders of each must open whole."""


def since(first):
    """Return the commits of the release `first` and of all later ones."""
    commits = list(COMMITS.values())
    return commits[commits.index(COMMITS[first]) :]


LAST_RELEASE = list(COMMITS)[-1]
"""The only release whose nodes must run beside those of this tree."""

RUN_FROM = """
import os, runpy, sys
from importlib.util import find_spec
_, source, *sys.argv = sys.argv
for name in os.listdir(source):
    if os.path.exists(own := f"{source}/{name}/__init__.py") and find_spec(name).origin != own:
        sys.exit(f"{name} comes from {find_spec(name).origin}, and not from {source}")
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
"""


class Source:
    """A folder with our packages.  `commit` is that of a release, and `children` are all that were made from it.

    Forks share one hash secret, so they agree on the order of sets.  With `varies_hashes`, each child has its own.
    """

    def __init__(self, folder, commit=None, varies_hashes=False):
        self.folder, self.commit, self.children = folder, commit, []
        self.varies_hashes = varies_hashes

    def child(self, name, command, log):
        """Return a child for a command of `our_program`.  It refuses to start if Python finds our packages elsewhere."""
        assert command[:3] == [sys.executable, "-P", "-m"]
        command = [sys.executable, "-P", "-c", RUN_FROM, str(self.folder), *command[3:]]
        # Without bytecode, each start would compile the whole server again.
        environment = {"PYTHONPATH": str(self.folder), "PYTHONDONTWRITEBYTECODE": ""}
        if self.varies_hashes:
            environment["PYTHONHASHSEED"] = str(len(self.children) + 1)
        self.children.append(Child(name, command, log, environment))
        return self.children[-1]


def released(commit, tmp_path_factory):
    """Return the source of a release.  It is exported once in a run, also if the run has several workers."""
    shared = tmp_path_factory.getbasetemp()
    folder = (shared.parent if "PYTEST_XDIST_WORKER" in os.environ else shared) / f"release-{commit}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=shared) as temporary:
            export(commit, Path(temporary, commit))
            try:
                Path(temporary, commit).rename(folder)
            except OSError:
                assert folder.exists()  # another worker was faster
    return Source(folder, commit)


def export(commit, folder):
    folder.mkdir()
    command = ["git", "archive", commit, *(f":!{unused}" for unused in ("docs", "examples", "learn", "tests"))]
    archive = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "x", "-C", folder], input=archive, check=True)

    # 4cbee93 does not know where Python 3.14 keeps the annotations of a class.
    types = folder / "minikafka/wire/types.py"
    old, new = 'names.get("__annotations__", {})', 'names.get("__annotate_func__", lambda _: {})(1)'
    types.write_text(types.read_text().replace(old, new))


def with_bug(changes, folder):
    """Return the source of this tree with these changes (chaos/planted.py), as a copy in `folder`."""
    changed = {change.texts()[0].relative_to(ROOT).parts[0] for change in changes}
    for package in (*NAMES, "mini_infra", "examples"):
        (shutil.copytree if package in changed else os.symlink)(ROOT / package, folder / package)
    for change in changes:
        path, _, before, after = change.texts()
        copy = folder / path.relative_to(ROOT)
        assert copy.read_text() == before, "a planted bug may change each file only once"
        copy.write_text(after)
    return Source(folder)
