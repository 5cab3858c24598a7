"""A second right Raft, written by a model.  By default, it takes the other side of each choice that nano_raft.py makes."""

import json
import sys
from copy import deepcopy
from typing import NamedTuple


class Choices(NamedTuple):
    no_op: bool = False
    batch_size: int = 1
    hints: bool = False  # or else the leader goes back by one entry
    eager: bool = False  # or else the leader sends only at a heartbeat
    read_index: bool = True
    skips_applied: bool = True  # to a message that begins before its commit index, a follower only reports that index


class Raft:
    choices = Choices()

    def __init__(self, node_id, members, saved):
        self.id = node_id
        self.members = members
        self.peers = [member for member in reversed(members) if member != node_id]
        self.term = saved.get("term", 0)
        self.vote = saved.get("voted_for", -1)
        self.role = "follower"
        self.waiting = []
        self.reads = []
        self.load(saved.get("snapshot"))
        self.log = dict(enumerate(saved.get("log") or [], start=self.base + 1))
        self.commit = saved.get("commit", 0)

    def load(self, snapshot):
        self.snapshot = snapshot
        snapshot = snapshot or {"last_included_index": 0, "last_included_term": 0, "data": [{}, {}]}
        self.base = self.commit = self.applied = snapshot["last_included_index"]
        self.base_term = snapshot["last_included_term"]
        self.lists, self.sessions = deepcopy(snapshot["data"])

    def last(self):
        return self.base + len(self.log)

    def term_at(self, index):
        return self.base_term if index == self.base else self.log.get(index, {}).get("term")

    def keep(self, first, last):
        self.log = {index: entry for index, entry in self.log.items() if first <= index <= last}

    def is_majority(self, peers):
        return 2 * (len(peers) + 1) > len(self.members)

    def emit(self, name, item):
        self.out.setdefault(name, []).append(item)

    def send(self, to, kind, **fields):
        self.emit("send", {"type": kind, "from": self.id, "to": to, "term": self.term, **fields})

    def step(self, event):
        self.out = {}
        if event.get("term", 0) > self.term:
            self.step_down(event["term"])
        getattr(self, event["type"])(event)
        if self.role == "leader":
            for index, entry in self.log.items():
                if index > self.commit and entry["term"] == self.term and self.have(self.match, index):
                    self.commit = index
        while self.applied < self.commit:
            self.apply_next()
        while self.reads and self.term_at(self.commit) == self.term and self.have(self.echoed, self.reads[0][0]):
            _, read = self.reads.pop(0)
            self.answer(read, list(self.lists.get(read["key"], [])))
        log = list(self.log.values()) or None
        saved = {"term": self.term, "voted_for": self.vote, "log": log, "snapshot": self.snapshot}
        return self.out | {"save": saved | {"commit": self.commit}}

    def have(self, numbers, least):
        return self.is_majority([peer for peer in self.peers if numbers[peer] >= least])

    def step_down(self, term):
        self.out["reset_timer"] = self.role != "follower"
        self.term = term
        self.vote = -1
        self.role = "follower"
        self.reads = []
        while self.waiting:
            self.emit("replies", {"id": self.waiting.pop(), "error": "leadership lost"})

    def apply_next(self):
        self.applied += 1
        self.emit("applied", self.applied)
        command = self.log[self.applied].get("command")
        if not command:
            return
        values = self.lists.setdefault(command["key"], [])
        if command["type"] == "read":
            self.answer(command, list(values))
            return
        number, result = self.sessions.get(command["client"], [0, 0])
        if command["number"] > number:
            values.append(command["value"])
            self.sessions[command["client"]] = [command["number"], len(values)]
            self.answer(command, len(values))
        elif command["number"] == number:
            self.answer(command, result)

    def answer(self, request, result):
        if request["id"] in self.waiting:
            self.waiting.remove(request["id"])
            self.emit("replies", {"id": request["id"], "result": result})

    def election_timeout(self, _):
        if self.role != "leader":
            self.step_down(self.term + 1)
            self.role = "candidate"
            self.vote = self.id
            self.voters = set()
            self.heartbeat_timeout()
            self.try_to_win()

    def heartbeat_timeout(self, _=None):
        for peer in self.peers:
            if self.role == "leader":
                self.push(peer)
            elif self.role == "candidate" and peer not in self.voters:
                self.send(peer, "request_vote", last_log_index=self.last(), last_log_term=self.term_at(self.last()))

    def request_vote(self, message):
        is_behind = (message["last_log_term"], message["last_log_index"]) < (self.term_at(self.last()), self.last())
        granted = message["term"] == self.term and self.vote in (-1, message["from"]) and not is_behind
        if granted:
            self.vote = message["from"]
            self.out["reset_timer"] = True
        self.send(message["from"], "request_vote_reply", vote_granted=granted)

    def request_vote_reply(self, message):
        if (self.role, message["term"], message["vote_granted"]) == ("candidate", self.term, True):
            self.voters.add(message["from"])
            self.try_to_win()

    def try_to_win(self):
        if self.is_majority(self.voters):
            self.role = "leader"
            self.next = dict.fromkeys(self.peers, self.last() + 1)
            self.match = dict.fromkeys(self.peers, 0)
            self.echoed = dict.fromkeys(self.peers, 0)
            self.round = 0
            if self.choices.no_op:
                self.log[self.last() + 1] = {"term": self.term}
            self.heartbeat_timeout()

    def write(self, request):
        if self.role != "leader":
            self.emit("replies", {"id": request["id"], "error": "not_leader"})
            return
        self.waiting.append(request["id"])
        if request["type"] == "read" and self.choices.read_index:
            self.round += 1
            self.reads.append((self.round, request))
        elif request["type"] == "write" and self.sessions.get(request["client"], [0])[0] == request["number"]:
            self.answer(request, self.sessions[request["client"]][1])
        else:
            self.log[self.last() + 1] = {"term": self.term, "command": request, "origin": self.id}
        if self.choices.eager:
            self.heartbeat_timeout()

    read = write

    def push(self, peer):
        first = self.next[peer]
        echo = {"term": self.term, "round": self.round, "next": first}
        if first <= self.base:
            self.send(peer, "install_snapshot", echo=echo, **self.snapshot)
            return
        entries = [self.log[index] for index in range(first, self.last() + 1)[: self.choices.batch_size]]
        previous = {"prev_log_index": first - 1, "prev_log_term": self.term_at(first - 1)}
        self.send(peer, "append_entries", echo=echo, entries=entries or None, leader_commit=self.commit, **previous)

    def append_entries_reply(self, message):
        if self.role != "leader" or message["echo"]["term"] != self.term:
            return
        peer = message["from"]
        old_next = self.next[peer]
        self.echoed[peer] = max(self.echoed[peer], message["echo"]["round"])
        if message["success"]:
            self.match[peer] = max(self.match[peer], message["match_index"])
            self.next[peer] = self.match[peer] + 1
        elif message["echo"]["next"] == old_next:
            hint = message["length"] + 1 if self.choices.hints else old_next
            self.next[peer] = max(self.match[peer] + 1, min(old_next - 1, hint))
        if self.choices.eager and old_next != self.next[peer] <= self.last():
            self.push(peer)

    def append_entries(self, message):
        matched = -1
        if message["term"] == self.term:
            self.role = "follower"
            self.out["reset_timer"] = True
            matched = self.take_snapshot(message) if "data" in message else self.take_entries(message)
        own = {"echo": message["echo"], "length": self.last()}
        self.send(message["from"], "append_entries_reply", success=matched >= 0, match_index=matched, **own)

    install_snapshot = append_entries

    def take_entries(self, message):
        index = message["prev_log_index"]
        if index < self.commit and self.choices.skips_applied:
            return self.commit
        if index >= self.base and self.term_at(index) != message["prev_log_term"]:
            self.keep(0, index - 1)
            return -1
        for entry in message["entries"] or []:
            index += 1
            if index > self.base and self.term_at(index) != entry["term"]:
                self.keep(0, index - 1)
                self.log[index] = entry
        self.commit = max(self.commit, min(message["leader_commit"], index))
        return index

    def take_snapshot(self, message):
        index = message["last_included_index"]
        if self.term_at(index) == message["last_included_term"]:
            self.commit = max(self.commit, index)  # our own entries lead to the same state
        elif index > self.commit:
            self.log = {}
            self.load({name: message[name] for name in ("last_included_index", "last_included_term", "data")})
        return index

    def compact(self, _):
        if self.applied == self.base:
            return
        end = {"last_included_index": self.applied, "last_included_term": self.term_at(self.applied)}
        self.keep(self.applied + 1, self.last())
        self.load(end | {"data": [self.lists, self.sessions]})


if __name__ == "__main__":
    for event in map(json.loads, sys.stdin):
        if event["type"] == "start":
            raft = Raft(event["id"], event["members"], event["saved"])
            print("{}", flush=True)
        else:
            print(json.dumps(raft.step(event)), flush=True)
