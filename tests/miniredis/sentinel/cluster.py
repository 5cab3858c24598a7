"""Three servers and three sentinels as processes.  Each of them is ours or the real one."""

from contextlib import ExitStack, contextmanager
from functools import partial

import redis

from tests.waiting import until
from tooling.processes.child import Child, free_ports
from tooling.processes.redis_ha import MASTER_NAME, NODES, SENTINELS, SERVERS, redis_ha_answers, redis_ha_command

TIMEOUT_S = 60


class Cluster:
    """The nodes have the numbers of tooling/processes/redis_ha.py.  With a `password`, every node demands it."""

    def __init__(self, folder, password=None):
        self.folder, self.password, self.first_port, self.children = folder, password, free_ports(0, NODES), {}

    def port(self, number):
        return self.first_port + number - 1

    def start(self, number, real):
        lines = ["appendfsync everysec"] if number in SERVERS else []  # as redis-server has it
        if self.password:
            login = "masterauth" if number in SERVERS else f"sentinel auth-pass {MASTER_NAME}"
            lines += [f"requirepass {self.password}", f"{login} {self.password}"]
        command = redis_ha_command(self.first_port, self.folder / str(number), number, lines=lines, real=real)
        self.children[number] = Child(f"node {number}", command, self.folder / f"{number}.log")
        self.children[number].start()

    def wait_ready(self, number):
        self.children[number].wait_ready(partial(redis_ha_answers, self.port(number)), TIMEOUT_S)

    def client(self, number):
        return redis.Redis("127.0.0.1", self.port(number), password=self.password, decode_responses=True)

    def ask(self, number, *words):
        with self.client(number) as client:
            client.response_callbacks.clear()
            return client.execute_command(*words)

    def view(self, sentinel):
        with self.client(sentinel) as client:
            return client.sentinel_master(MASTER_NAME)

    def master(self, sentinel):
        """Return the number of the master, as one sentinel sees it."""
        return self.view(sentinel)["port"] - self.first_port + 1

    def log(self, number):
        return self.children[number].log.read_text()

    def stop(self):
        for child in self.children.values():
            child.kill()


@contextmanager
def cluster_of(folder, real, password=None):
    """Run a cluster in which the nodes with the numbers in `real` are redis-server.  Wait until it can fail over."""
    with ExitStack() as stack:
        cluster = Cluster(folder, password)
        stack.callback(cluster.stop)
        for numbers in (SERVERS[:1], SERVERS[1:], SENTINELS):
            for number in numbers:
                cluster.start(number, number in real)
            for number in numbers:
                cluster.wait_ready(number)
        until(lambda: all(cluster.ask(number, "ROLE")[3] == "connected" for number in SERVERS[1:]), TIMEOUT_S)
        until(lambda: all(cluster.view(number)["num-other-sentinels"] == 2 for number in SENTINELS), TIMEOUT_S)
        yield cluster
