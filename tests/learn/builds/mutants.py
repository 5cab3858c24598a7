"""How much `mini build` sees: break one condition or statement of a one-file server, and run the stages of that part.

    python -m tests.learn.builds.mutants redis kv --count 30
    python -m tests.learn.builds.mutants redis kv --count 13 --skip 30      the next ones of the same seed

A mutant that survives shows a missing check, or a line that no client can see.  Read the failures too: on a busy machine,
a timeout can fail a mutant by chance.
"""

import argparse
import ast
import sys
from collections import namedtuple
from itertools import chain, zip_longest
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from mini_infra.learn.builds.checker import stages_of
from mini_infra.learn.builds.starter import solution
from tests.learn.builds.checking import PYTHON, build
from tests.project.mutants import wrong_forms

# For each part of a server: its classes and functions, and the checks of the stages that rely on it.
PARTS = {
    "redis": {
        "Keyspace Log write_and_fsync replace_file Node.save Node.expire_if_due": "expiry crash replication failover",
        "Node.__init__ Node.commit": "crash replication wait failover",
        "Node.set_master Node.follow Node.feed Client.do_replicaof Client.do_sync": "replication wait failover",
        "Client.do_wait": "wait failover",
    },
    "kv": {
        "replaces merge clock_of Store Journal": "siblings crash quorums partition chaos",
        "Node.put Node.get Node.candidates Node.quorum Node.call_first Node.call": "quorums partition ring chaos",
        "merkle_tree Node.anti_entropy Node.shared_with Node.hashes Node.leaf": "repair ring",
        "Node.hand_off": "ring chaos",
    },
    "kafka": {
        "Log": "log crash idempotence truncation",
        "Leader Replica": "high_watermark isr election idempotence truncation controller_faults",
        "Controller": "agreement crash isr election controller_faults truncation",
    },
}  # fmt: skip
IN_NO_TASK = ("say(", "case ['lpush'", "case ['rpush'", "case ['pop'")  # what a node prints, and Redis's lists

Mutant = namedtuple("Mutant", "subject checks name line right wrong")


def definitions(source):
    """Return the classes, functions and methods of a file by their names."""
    found = {node.name: node for node in ast.parse(source).body if hasattr(node, "name")}
    return found | {f"{name}.{each.name}": each for name in found for each in found[name].body if hasattr(each, "name")}


def mistakes_in(parent):
    """Yield each node below `parent` together with a node that could stand in its place by mistake."""
    for node in ast.iter_child_nodes(parent):
        if not ast.unparse(node).lstrip().startswith(IN_NO_TASK):
            yield from ((node, wrong) for wrong in wrong_forms(node))
            match node:
                case ast.If(test) | ast.IfExp(test) | ast.comprehension(ifs=[test]):
                    yield from ((test, ast.Constant(value)) for value in (True, False))
                case ast.Name("min" | "max" | "any" | "all" as name):
                    yield node, ast.Name({"min": "max", "max": "min", "any": "all", "all": "any"}[name])
            yield from mistakes_in(node)


def mutants_of(subject):
    source = solution(subject)
    lines, nodes = source.splitlines(), definitions(source)
    for names, checks in PARTS[subject].items():
        for name in names.split():
            for node, wrong in mistakes_in(nodes[name]):
                if node.lineno == node.end_lineno:
                    line = lines[node.lineno - 1]
                    text = "pass" if isinstance(wrong, ast.Pass) else f"({ast.unparse(wrong)})"
                    changed = line[: node.col_offset] + text + line[node.end_col_offset :]
                    yield Mutant(subject, checks.split(), name, node.lineno, line, changed)


def drawn(subjects, seed):
    """Return all mutants, of each subject in turn.  Their order depends on their text, so other edits do not shift it."""
    shuffled = [
        sorted(mutants_of(subject), key=lambda each: Random(f"{seed} {each.name} {each.right} {each.wrong}").random())
        for subject in subjects
    ]
    return list(filter(None, chain(*zip_longest(*shuffled))))


def first_failure(mutant, seed, timeout_factor):
    """Return the report of the first stage that the mutant fails, or None."""
    lines = solution(mutant.subject).splitlines()
    lines[mutant.line - 1] = mutant.wrong
    labels = {stage.check.__name__: label for label, stage in stages_of(mutant.subject).items()}
    with TemporaryDirectory() as folder:
        (file := Path(folder, "mutant.py")).write_text("\n".join(lines))
        for stage in (labels[name] for name in mutant.checks):
            print(f"    stage {stage} ...", end="\r", file=sys.stderr, flush=True)
            options = ["--stage", stage, "--seed", seed, "--timeout-factor", timeout_factor]
            if (result := build(mutant.subject, *options, "--", *PYTHON, file)).exit_code:
                return result.output
    return None


def main(subjects, seed, count, skip, timeout_factor):
    caught, mutants = 0, drawn(subjects, seed)[skip : skip + count]
    for number, mutant in enumerate(mutants, skip + 1):
        print(f"{number} of {skip + len(mutants)}: {mutant.subject}, {mutant.name}, line {mutant.line}")
        print(f"    - {mutant.right.strip()}\n    + {mutant.wrong.strip()}", flush=True)
        failure = first_failure(mutant, seed, timeout_factor)
        caught += failure is not None
        print(failure or "SURVIVED its stages\n", flush=True)
    print(f"{caught} of {len(mutants)} were caught")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("subjects", nargs="+", choices=PARTS)
    for option, default in {"--seed": 1, "--count": 45, "--skip": 0, "--timeout-factor": 1}.items():
        parser.add_argument(option, type=int, default=default)
    main(**vars(parser.parse_args()))
