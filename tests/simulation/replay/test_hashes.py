"""The hashes of a simulated test keep Python's rules.  They change the interpreter, so they get a process of their own."""

import subprocess
import sys

import pytest

from mini_infra.testing.simulating.link import HASHES

PROGRAM = """
import gc, runpy, sys, weakref
early = {None: 1, (1, None): 2, runpy.run_path: 3}, {None, runpy.run_path}
exec(open(sys.argv[1]).read(), hashes := {})
hashes["install"]()
class Plain: pass

# None has a fixed hash.
assert hash(None) == 0xFCA86420

# Earlier tables still find their keys.
assert [early[0][key] for key in (None, (1, None), runpy.run_path)] == [1, 2, 3]
assert None in early[1] and runpy.run_path in early[1]

# A new object at the address of a dead one gets a new hash.
assert len({hash(Plain()) for _ in range(1000)}) == 1000
assert len(hashes["_living"]) < 500

# A hashed object dies, also in a cycle.
one, other = Plain(), Plain()
other.cycle, things = other, weakref.WeakSet([one, other])
del one, other
gc.collect()
assert not things

# An object that a finalizer revives keeps its hash.
class Reviving:
    def __del__(self): revived.append((self, self in self.table))
revived, thing = [], Reviving()
thing.table = {thing}
del thing
gc.collect()
[(thing, was_found)] = revived
assert was_found and thing in thing.table

# Equal methods have equal hashes.
Plain.method, thing = lambda self: None, Plain()
assert thing.method in {thing.method} and hash(thing.method) != hash(Plain().method)

# A dataclass hashes its fields.
import dataclasses
Point = dataclasses.make_dataclass("Point", ["x"], frozen=True)
assert Point(1) in {Point(1)}
"""


@pytest.mark.heavy
@pytest.mark.smoke
def test_the_rules_of_hashes_hold():
    ended = subprocess.run([sys.executable, "-c", PROGRAM, HASHES], capture_output=True, text=True)
    assert (ended.stderr, ended.returncode) == ("", 0)
