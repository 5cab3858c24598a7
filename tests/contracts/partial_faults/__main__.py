"""Try faults that need not have a row: python -m tests.contracts.partial_faults -v Kafka "A~C=0.8" "A|B"."""

import argparse
import time
from dataclasses import replace

from tests.contracts.partial_faults.frame import Row, Run
from tests.contracts.partial_faults.rows import ROWS

systems = {row.system.__name__: row.system for row in ROWS.values()}
parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("system", choices=systems)
parser.add_argument("faults", nargs="*", help="by default, those of all rows")
parser.add_argument("--seed", type=int)
parser.add_argument("-v", action="store_true", help="print the timeline")
given = parser.parse_args()

system = systems[given.system]
rows = {row.fault: row for row in ROWS.values() if row.system is system}
for fault in given.faults or rows:
    row = rows.get(fault, Row(system, fault, status=".*"))
    began_s = time.process_time()
    run = Run(replace(row, seed=given.seed or row.seed))
    print(f"{row.name}: {run.texts('status')[-1]} ({time.process_time() - began_s:.1f} CPU-seconds)", flush=True)
    for violation in run.violations():
        print(f"    FAILED: {violation}")
    if given.v:
        print(run.timeline())
