"""Runs one node of a server on the learner's rule:  python -m ...launch EXERCISE FILE CALLS MODULE WORDS...

The file is read at each start, so a node that is restarted has the newest rule.  The node counts its calls in a small
file that is mapped into memory.  That costs no system call, and the count survives `kill -9`.
"""

import mmap
import os
import runpy
import sys
from pathlib import Path
from typing import Any, NoReturn

from . import load
from .guard import Mistake, read_answer
from .seam import replaced

COUNT_BYTES = 8


def main(name: str, file: str, calls_folder: str, module: str, *words: str) -> None:
    """Replace the rule, and run `module` as `python -m` does.  A Mistake ends the process at once."""
    exercise = load(name)
    own = Path(calls_folder, str(os.getpid()))

    def end(mistake: Mistake) -> NoReturn:
        own.with_suffix(".mistake").write_text(str(mistake), encoding="utf-8")
        print(mistake, file=sys.stderr, flush=True)
        os._exit(1)  # the server would catch an exception, and go on without an answer

    def counted(*arguments: Any) -> Any:
        count[0] += 1
        try:
            result = answer(*arguments)
        except Mistake as mistake:
            end(mistake)
        if answer.guard.printed:
            print(answer.guard.printed.rstrip("\n"), flush=True)
        return result

    try:
        answer = read_answer(exercise, Path(file))
    except Mistake as mistake:
        end(mistake)
    with own.with_suffix(".calls").open("a+b") as counter:
        counter.truncate(COUNT_BYTES)
        count = memoryview(mmap.mmap(counter.fileno(), COUNT_BYTES)).cast("Q")
    sys.argv = [module, *words]
    with replaced(exercise, counted):
        runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
