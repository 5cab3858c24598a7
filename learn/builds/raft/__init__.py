"""`mini build raft`: the checker is the clock, the network and the disk of a learner's nodes.  See README.md."""

from .harness import run_stage
from .stages import STAGES

__all__ = ["STAGES", "run_stage"]
