"""The trial of a client library: it increments counters during a resharding, and goes on through a failover.

The client is a program that gets a port and some keys.  It increments each key in turn, without end, and tries again after
an error.  At each line on its input it ends its round, and prints the number of rounds and of errors.  At the next line it
goes on.
"""

import subprocess

from tests.miniredis.cluster.processes import OURS, cluster_of, kill_and_replace, reshard, tag_in
from tests.waiting import until

SLOTS_TO_MOVE = 40


def count_through_resharding_and_failover(command):
    keys = [f"{tag_in(slot)}:{number}" for slot in range(0, SLOTS_TO_MOVE, 4) for number in range(3)]
    with cluster_of([OURS] * 3, [OURS] * 2) as nodes:
        source, target, seed, _, replica = nodes
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        with subprocess.Popen([*command, str(seed.port), *keys], **pipes) as client:
            try:
                until(lambda: source(f"GET {keys[-1]}"), 90)
                reshard(nodes, source, target, SLOTS_TO_MOVE)
                client.stdin.write("\n")
                rounds, errors = map(int, client.stdout.readline().split())
                assert [int(target(f"GET {key}")) for key in keys] == [rounds] * len(keys)
                assert (errors, source("DBSIZE")) == (0, 0)

                until(lambda: replica("ROLE")[4] >= target("ROLE")[1])
                target("CLIENT PAUSE 600000 WRITE")  # so the client is in the middle of a request when the master dies
                client.stdin.write("\n")
                kill_and_replace(nodes, target, replica)
                until(lambda: int(replica(f"GET {keys[-1]}")) > rounds + 1, 90)
            finally:
                client.kill()
