"""How much the tests see: plant random one-line bugs in a copy of the last commit, and run the nearest tests on each.

    python -m tests.project.mutants --seed 1 --count 20

A bug that survives shows a missing test, or a line that makes no difference.  Read each one.
"""

import argparse
import ast
import os
import re
import signal
import subprocess
import sys
import tempfile
from contextlib import suppress
from itertools import cycle, islice
from pathlib import Path
from random import Random

ROOT = Path(__file__).parents[2]
TIMEOUT_S = 600
SEEDS = "tests/chaos/test_seeds.py::test_a_seed_violates_no_guarantee"
REDIS_SEEDS = [f"{SEEDS}[redis-ha-{seed}]" for seed in range(5, 9)]
RABBIT_SEEDS = [f"{SEEDS}[rabbit-cluster-{seed}]" for seed in range(1, 6)]

NEAREST_TESTS = {
    "miniredis/replication/*.py": ["tests/miniredis/replication", *REDIS_SEEDS],
    "miniredis/sentinel/*.py": ["tests/miniredis/sentinel", *REDIS_SEEDS],
    "minirabbit/cluster/*.py": ["tests/minirabbit/cluster", *RABBIT_SEEDS],
    "lb/forward_proxy/*.py": ["tests/lb/forward_proxy"],
    "minikafka/security/*.py": ["tests/minikafka/security", "tests/contracts/test_trust.py"],
    "lab/traffic/ledger.py lab/traffic/flow.py": ["tests/lab/traffic", "-m", "not slow"],
}
NEIGHBOURS = [(ast.Lt, ast.LtE), (ast.Gt, ast.GtE), (ast.Eq, ast.NotEq), (ast.Is, ast.IsNot), (ast.In, ast.NotIn)]
WRONG_OPERATOR = dict(NEIGHBOURS) | {other: one for one, other in NEIGHBOURS} | {ast.Add: ast.Sub, ast.Sub: ast.Add}


def wrong_forms(node):
    """Yield the nodes that could stand in the place of `node` by mistake."""
    match node:
        case ast.Compare(left, [operator], right):
            yield ast.Compare(left, [WRONG_OPERATOR[type(operator)]()], right)
        case ast.BinOp(left, ast.Add() | ast.Sub() as operator, right):
            yield ast.BinOp(left, WRONG_OPERATOR[type(operator)](), right)
        case ast.BoolOp(operator, terms):
            yield from (ast.BoolOp(operator, [term for term in terms if term is not dropped]) for dropped in terms)
        case ast.UnaryOp(ast.Not(), operand):
            yield operand
        case ast.Assign([ast.Attribute() | ast.Subscript()]) | ast.AugAssign() | ast.Delete() | ast.Raise():
            yield ast.Pass()
        case ast.Expr(ast.Call() | ast.Await()):
            yield ast.Pass()


def nodes_in(node):
    """Yield the nodes below `node`, except those that only log or assert."""
    for child in ast.iter_child_nodes(node):
        only_logs = isinstance(child, ast.Expr) and ast.unparse(child).startswith(("logger.", "log."))
        if not only_logs and not isinstance(child, ast.Assert):
            yield child
            yield from nodes_in(child)


def bugs_in(path):
    """Yield each bug that fits on one line of a function, as the path, the index of the line, and its wrong text."""
    lines = path.read_bytes().splitlines()
    functions = (node for node in ast.walk(ast.parse(path.read_bytes())) if "FunctionDef" in type(node).__name__)
    for node in dict.fromkeys(node for each in functions if each.name != "__init__" for node in nodes_in(each)):
        for wrong in wrong_forms(node):
            if node.lineno == node.end_lineno:
                line, text = lines[node.lineno - 1], ast.unparse(wrong).encode()
                text = text if isinstance(wrong, ast.Pass) else b"(%b)" % text
                yield path, node.lineno - 1, line[: node.col_offset] + text + line[node.end_col_offset :]


def first_failure(copy, tests):
    """Run the tests in the copy.  Return the line that names the first one that fails, or None if all pass."""
    command = [sys.executable, "-m", "pytest", "-x", "-q", "--tb=no", *tests]
    with subprocess.Popen(command, cwd=copy, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        try:
            output, _ = process.communicate(timeout=TIMEOUT_S)
            return re.search("^(FAILED|ERROR) .*", output, re.MULTILINE)[0] if process.returncode else None
        except subprocess.TimeoutExpired:
            return "the tests hang"
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def main(seed, count):
    random, caught = Random(seed), 0
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder)
        subprocess.run(["git", "clone", "--quiet", ROOT, copy], check=True)
        for tests in NEAREST_TESTS.values():
            assert not (failure := first_failure(copy, tests)), f"without a bug: {failure}"
        for files, tests in islice(cycle(NEAREST_TESTS.items()), count):
            paths = sorted(path for pattern in files.split() for path in copy.glob(pattern))
            path, index, wrong = random.choice([bug for path in paths for bug in bugs_in(path)])
            right = path.read_bytes()
            lines = right.splitlines()
            path.write_bytes(b"\n".join([*lines[:index], wrong, *lines[index + 1 :], b""]))
            failure = first_failure(copy, tests)
            path.write_bytes(right)
            caught += failure is not None
            print(f"{path.relative_to(copy)}:{index + 1}:", failure or "SURVIVED")
            print(f"    - {lines[index].decode().strip()}\n    + {wrong.decode().strip()}", flush=True)
    print(f"{caught} of {count} were caught")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=20)
    main(**vars(parser.parse_args()))
