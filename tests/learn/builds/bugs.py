"""For each stage of `mini build`, a bug that people write.  It is planted by replacing text in the one-file server."""

from typing import NamedTuple

from mini_infra.learn.builds.cluster import EVENTUALLY_S
from mini_infra.learn.builds.starter import solution


class Bug(NamedTuple):
    subject: str
    stage: int
    name: str
    rule: str  # words of the broken rule
    edits: dict[str, str]
    is_quick: bool = False  # it fails within seconds, so a usual run tries it, like those of stage 2
    eventually_s: float = EVENTUALLY_S  # less saves the wait for something that never comes
    other_rules: tuple[str, ...] = ()  # words of the rules that some seeds find broken first

    def __str__(self):
        return f"{self.subject} {self.stage}: {self.name}"

    def planted(self):
        source = solution(self.subject)
        for right, wrong in self.edits.items():
            assert source.count(right) == 1, right
            source = source.replace(right, wrong)
        return source


COMPACT = "        if self.log.changes_since_snapshot >= SNAPSHOT_EVERY:\n            self.save()\n"
APPEND = "        self.log.append(change)\n"
SHIFT = '[*change[:3], change[3] {} now_ms()] if change[0] == "set" and change[3] is not None else change'

BUGS = [
    Bug("lb", 1, "the end of one direction closes both", "half-close", {"target.write_eof()": "target.close()"}),
    Bug("lb", 2, "the headers are a dictionary", "may repeat",
        {"in message.headers if name not in": "in dict(message.headers).items() if name not in"}),
    Bug("lb", 2, "the path is cleaned", "target", {"{method} {target} HTTP": "{method} {target.replace('//', '/')} HTTP"}),
    Bug("lb", 3, "the weights are ignored", "weighted round robin", {"self.weight = weight": "self.weight = 1"}),
    Bug("lb", 4, "a failed request is never counted off", "has failed",
        {"        finally:\n": "        except ZeroDivisionError:\n            pass\n        else:\n"}),
    Bug("lb", 4, "the division rounds down", "divided by", {"each.connections / each": "each.connections // each"}),
    Bug("lb", 4, "a POST is retried", "not sent again", {"may_have_arrived = True": "pass"}),
    Bug("lb", 4, "a lock is held until the response", "delays no other",
        {"self.picks = 0": "self.picks = 0; self.lock = asyncio.Lock()",
         "response = await forward(": "async with pool.lock: response = await forward("}),
    Bug("lb", 5, "the hash is Python's hash()", "restarted",
        {'hashlib.sha256(f"{client_ip} {each.port}".encode()).digest()': 'hash(f"{client_ip} {each.port}")'}),
    Bug("lb", 6, "one probe decides", "stays in rotation", {"CHECKS_TO_CHANGE = 2": "CHECKS_TO_CHANGE = 1"}),
    Bug("lb", 7, "a POST is retried", "not sent again", {"may_have_arrived = True": "pass"}),
    Bug("lb", 7, "a refused POST is not retried", "next backend", {"may_have_arrived and request": "request"}),
    Bug("lb", 7, "a retry ignores the health checks", "out of rotation",
        {"if each.in_rotation]": "if each.in_rotation or untried != self.backends]"}),
    Bug("lb", 7, "a retry has no body", "Each attempt has",
        {"status = HTTPStatus.GATEWAY": "request = Message(request.start_line, []); status = HTTPStatus.GATEWAY"},
        is_quick=True),
    Bug("lb", 7, "three backends are tried", "next backend",
        {"if each.in_rotation]": "if each.in_rotation and len(self.backends) - len(untried) < 3]"}, is_quick=True),
    Bug("lb", 7, "a refusal at layer 4 is never counted off", "refused connection stops counting",
        {"continue  # no byte": "backend.connections += 1; continue  # no byte"}, is_quick=True, eventually_s=0),
    Bug("lb", 7, "a refusal at layer 4 is counted off twice", "refused connection stops counting",
        {"continue  # no byte": "backend.connections -= 1; continue  # no byte"}),
    Bug("lb", 8, "a refused connection is counted off twice", "After the faults",
        {"            status = HTTPStatus.GATEWAY_TIMEOUT":
         "            backend.connections -= not may_have_arrived\n            status = HTTPStatus.GATEWAY_TIMEOUT"}),
    Bug("redis", 1, "one command for each connection", "stays open",
        {"encode(reply, client.protocol))": "encode(reply, client.protocol)); break"}),
    Bug("redis", 2, "a value is read up to its line end", "any bytes",
        {'await reader.readexactly(length + len(b"\\r\\n"))': "await reader.readline()"}),
    Bug("redis", 3, "one read is taken for the whole value", "in pieces", {"reader.readexactly(": "reader.read("}),
    Bug("redis", 3, "INCR has no lock", "INCR is atomic",
        {'def do_incr(self, key: str) -> object:\n        return self.do_incrby(key, "1")':
         "async def do_incr(self, key):\n        new = int(self.do_get(key) or 0) + 1\n        await asyncio.sleep(0)\n"
         "        self.do_set(key, str(new))\n        return new"}),
    Bug("redis", 4, "SET keeps the old expiry time", "TTL returns",
        {'self.apply(["del", key])\n                self.values[key]': "self.values[key]"}),
    Bug("redis", 5, "the log is emptied at a start", "Further restarts",
        {"self.save()  # this also removes a torn last line": 'self.log.path.write_text("")'}),
    Bug("redis", 5, "a DEL is not logged", "Further restarts",
        {"self.log.append(change)": 'change[0] == "del" or self.log.append(change)'}),
    Bug("redis", 5, "a compaction loses a write", "survives kill -9", {COMPACT: "", APPEND: APPEND + COMPACT}),
    Bug("redis", 6, "the stream has durations", "gets the changes late",
        {"[self.offset, change]": f"[self.offset, {SHIFT.format('-')}]",
         "self.commit(change)  #": f"self.commit({SHIFT.format('+')})  #"}),
    Bug("redis", 6, "a resync has durations", "slow resync",
        {"[self.offset, self.keyspace.snapshot()]": "[self.offset, [*self.keyspace.snapshot(), now_ms()]]",
         "self.commit(change)  #": 'self.commit(change if change[0] != "snapshot" else [*change[:2], '
         "{key: at - change[3] + now_ms() for key, at in change[2].items()}])  #"}),
    Bug("redis", 6, "a replica shows expired keys", "expired key is missing",
        {"return expired\n": "return expired and not self.following\n"}),
    Bug("redis", 6, "a DEL is not replicated", "Each SET, INCR and DEL",
        {"for replica in self.replicas:": 'for replica in self.replicas if change[0] != "del" else ():'}),
    Bug("redis", 6, "the stream has no expiry times", "Each SET, INCR and DEL",
        {"[self.offset, change]": '[self.offset, [*change[:3], None] if change[0] == "set" else change]'}),
    Bug("redis", 6, "changes are lost between the snapshot and the stream", "reach",  # in any resync
        {"self.replicas[replica] = -1": "await asyncio.sleep(0.005); self.replicas[replica] = -1"}),
    Bug("redis", 6, "a full resync is merged into the old data", "catches up",
        {"= OrderedDict(values)": "= self.values | values"}),
    Bug("redis", 7, "WAIT counts the connected replicas", "WAIT returns",
        {"acknowledged >= offset": "acknowledged >= 0"}),
    Bug("redis", 7, "a replica acknowledges its own offset", "counts a restarted replica",
        {"json_line(masters_offset)": "json_line(self.offset)"},
        other_rules=("but WAIT returns 0", "When WAIT returns 1")),
    Bug("redis", 8, "a promoted replica keeps following", "master", {"self.following.cancel()": "pass"}),
    Bug("redis", 8, "a full resync is not logged", "full resync",
        {"self.log.append(change)": 'change[0] == "snapshot" or self.log.append(change)'}),
    Bug("kv", 1, "Content-Length counts characters", "counts its bytes", {"len(body.encode())": "len(body)"}),
    Bug("kv", 2, "the last write wins", "as siblings",
        {'new["seen"].get(old["actor"], 0) >= old["counter"]': 'new["counter"] > old["counter"]'}),
    Bug("kv", 3, "the counters are only in memory", "before a restart",
        {'self.actors.setdefault(key, f"{self.name}.{secrets.token_hex(4)}")': "self.name",
         "clock_of(self.read(key)).get(actor, 0) + 1": "self.actors[key] = self.actors.get(key, 0) + 1"}),
    Bug("kv", 3, "a clock has the last counter, not the highest", "what its client had read",
        {"max(clock.get(actor, 0), counter)": "counter"}, other_rules=("covers what it had read",)),
    Bug("kv", 4, "a read returns the first answer", "finds the last write",
        {"merge(*copies.values())": "copies[self.name]"}),
    Bug("kv", 4, "one vote is enough", "quorums of 3", {"self.quorum(w,": "self.quorum(1,"}),
    Bug("kv", 4, "a delete leaves no tombstone", "finds the last write",
        {"self.data[key] = merged": 'self.data[key] = merged\n            if all(each["value"] is None for each in merged):'
         "\n                asyncio.get_running_loop().call_later(.02, "
         "lambda: self.read(key) is merged and self.drop(key))"}),
    Bug("kv", 5, "calls between nodes have no timeout", "serve quorums", {"CALL_TIMEOUT = 1.0": "CALL_TIMEOUT = None"}),
    Bug("kv", 5, "only the new version is replicated", "stale read",
        {'self.quorum(w, "write", key, versions)':
         'self.quorum(w, "write", key, [each for each in versions if each["value"] == value])'}),
    Bug("kv", 6, "a repair overwrites a concurrent version", "Each node merges",
        {"                self.store.write(key, versions)":
         "                if merge(self.store.read(key), versions) != self.store.read(key):\n"
         "                    self.store.data[key] = []\n                    self.store.write(key, versions)"}),
    Bug("kv", 6, "read repair is the only repair", "Each node merges",
        {"repeat(node.anti_entropy, REPAIR_INTERVAL),": ""}),
    Bug("kv", 7, "the ring uses Python's hash()", "five nodes",
        {"(digest(key), \"\")": "(digest(hash(key)), \"\")"}),
    Bug("kv", 7, "the preference list repeats nodes", "three different owners",
        {"list(dict.fromkeys(node for": "list((node for"}),
    Bug("kv", 8, "a handoff reaches only one owner", "stays on two nodes",
        {"for owner in owners:": "for owner in owners[:1]:"}),
    Bug("kv", 8, "a fallback never hands its copies off", "reach the owners",
        {"repeat(node.hand_off, REPAIR_INTERVAL),": ""}),
    Bug("kv", 8, "a handoff drops a write that has come in meanwhile", "stays on two nodes",
        {"if self.store.read(key) == versions:": "if True:"}),
    Bug("kafka", 1, "a fixed correlation id", "correlation id", {'header["correlation_id"]': "7"}),
    Bug("kafka", 2, "Metadata names port 9092", "each with a leader", {'"port": ports[node_id]': '"port": 9092'}),
    Bug("kafka", 3, "offsets count batches, not records", "next offset", {"self.offset + self.count": "self.offset + 1"}),
    Bug("kafka", 3, "only the first topic of a request is served", "several topics",
        {"    await asyncio.gather(": '    del request["topics"][1:]\n    await asyncio.gather('}),
    Bug("kafka", 4, "the file's buffer is never flushed", "through kill -9",
        {"path.touch()": 'self.file = path.open("ab")', "file.write(encode_batches": "self.file.write(encode_batches"}),
    Bug("kafka", "5a", "all groups share their offsets", "last commit", {' if group == request["group"]}': "}"}),
    Bug("kafka", "5b", "the generation is not checked", "earlier generation",
        {"require(generation == self.generation,": "require(True,"}),
    Bug("kafka", "5c", "a member that waits counts as silent", "session timeout", {"not member.is_joining and ": ""}),
    Bug("kafka", "6a", "a follower takes writes", "follower refuses",
        {"if leader := self.replicas[partition].leader:":
         "if leader := (it := self.replicas[partition]).leader or Leader(partition, it.log, it.state):"}),
    Bug("kafka", "6b", "consumers read up to the log's end", "only the leader has",
        {"return self.high_watermark\n": "return self.log.end\n"}),
    Bug("kafka", "6b", "a majority is enough", "slowest follower",
        {"min([self.log.end, *ends])": "min(self.log.end, max(ends))"}),
    Bug("kafka", "7a", "a dead follower stays in the ISR", "dead follower",
        {"if survivors and survivors != state.isr:": "if survivors and state.leader not in alive:",
         " and clock.now() - follower.caught_up_at < MAX_LAG": ""}),
    Bug("kafka", "7b", "a broker outside the ISR is elected", "does not lead",
        {"[broker for broker in state.isr if broker in alive]\n":
         "[broker for broker in state.isr if broker in alive] if state.leader in alive else alive\n"}),
    Bug("kafka", "7b", "a follower joins the ISR with its first fetch", "has not caught up",
        {"return has_all_committed and ": "return "}),
    Bug("kafka", "7c", "a leader shrinks the ISR by itself", "behind the back",
        {"{*self.state.isr, *self.proposed_isr}": "{*(self.proposed_isr or self.state.isr)}",
         "        return self.proposed_isr\n": "        self.advance_high_watermark()\n        return self.proposed_isr\n"}),
    Bug("kafka", "7c", "nobody compares the epochs", "same records",
        {"if our_epoch != last_epoch or our_end < end:": "if self.log.end < end:",
         'return {"diverged": [our_epoch, our_end]}': 'return {"diverged": [last_epoch, self.log.end]}'}),
    Bug("kafka", "7c", "a leader does not wait for a proposed follower", "from the moment",
        {"{*self.state.isr, *self.proposed_isr}": "{*self.state.isr}"}),
    Bug("kafka", "7d", "the controller counts its own pause as silence", "has heard nobody", {"min(gap, 1.0)": "gap"}),
    Bug("kafka", 8, "a retry is taken for a new batch", "last five batches", {"return previous": "return None"}),
    Bug("kafka", 8, "a new leader forgets the sequence numbers", "knows the sequence numbers",
        {"if duplicate := self.log.find_duplicate(batch):":
         "if (duplicate := self.log.find_duplicate(batch)) and duplicate.epoch == self.state.epoch:"}),
    Bug("kafka", 8, "a retry is acknowledged at once", "retry is not acknowledged",
        {"batch = duplicate": "return duplicate.offset"}),
]  # fmt: skip
