"""Compiles the load generators that are written in C, into the user's cache folder."""

import os
import shutil
import subprocess
import tempfile
from hashlib import sha256
from pathlib import Path

from lab.processes.child import ChildError
from lab.processes.redis import PeerMissing


def compiled(source: Path, *headers: Path) -> Path:
    """Return the program that is built from `source`.  Raises PeerMissing without a compiler, or ChildError.

    The program is named after a hash of its files, so it is built once for each version.  It is renamed into place, so
    a concurrent run never sees half a program.
    """
    digest = sha256(b"".join(path.read_bytes() for path in (source, *headers))).hexdigest()[:16]
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "mini"
    program = cache / f"{source.stem}-{digest}"
    if program.exists():
        return program
    if (compiler := shutil.which("cc") or shutil.which("gcc")) is None:
        raise PeerMissing("the load generator needs a C compiler: apt-get install gcc libc6-dev")
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache) as folder:
        built = Path(folder) / source.stem
        ended = subprocess.run([compiler, "-O2", "-Wall", "-o", built, source], capture_output=True, text=True)
        if ended.returncode:
            raise ChildError(f"{source.name} does not compile:\n{ended.stderr}")
        os.replace(built, program)
    return program
