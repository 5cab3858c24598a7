"""Checks a Raft class without processes, which takes half the time."""

import json

from mini_infra.learn.builds.raft.cluster import Cluster
from mini_infra.learn.builds.raft.rules import Rule, Violation
from mini_infra.learn.builds.raft.shrinking import FailedRun


class InProcess:
    printed = b""

    def __init__(self, raft_class):
        self.raft_class = raft_class

    def ask(self, line):
        event = json.loads(line)
        try:
            if event["type"] == "start":
                self.raft = self.raft_class(event["id"], event["members"], event["saved"])
                return "{}"
            return json.dumps(self.raft.step(event))
        except Exception as error:
            raise Violation(Rule.RUNNING, repr(error)) from error

    def stop(self):
        self.raft = None


def raft_in(source):
    names = {"__name__": "planted"}
    exec(source, names)
    return names["Raft"]


def first_failure(raft_class, stage, runs):
    for run in runs:
        cluster = Cluster([InProcess(raft_class) for _ in range(run.size)], stage.level)
        violation = run.play(cluster)
        if violation:
            return FailedRun(cluster, violation)
    return None
