"""The cases of the rate limiter for fairness."""

import asyncio
import json
from contextlib import closing

from ratelimit.config.reload import RulesFile
from ratelimit.server import Server
from ratelimit.service.options import OPTIONS
from ratelimit.service.questions import BATCH_MAX
from ratelimit.stores.memory import MemoryStore
from serving.background import Background
from tests.contracts.cases import Job
from tests.contracts.servers.lb.fairness import CHUNKED, get, nothing, read_response
from tests.contracts.subject import Subject

PORT = OPTIONS.load().port
RULE = '[[rules]]\nname = "rule-{0}"\nwho = "user"\npath = "/{0}"\nlimit = ["10/s", "100/minute"]\n'
POST = b"POST %b HTTP/1.1\r\nHost: localhost\r\n"


class Limiter(Subject):
    """The service with its store in memory."""

    rules = RULE.format(0)

    def build(self, host, request_stop):
        settings, now_ms = OPTIONS.load(), host.clock.now_ms
        settings.bind = host.name
        file = RulesFile("rules.toml", now_ms=now_ms, read=lambda _: self.rules, sign=lambda _: len(self.rules))
        self.server = Server(settings, file, MemoryStore(settings.max_keys, now_ms), Background(), now_ms)
        return self.server

    async def send(self, *requests):
        """Send requests on a new connection without waiting, and then read their responses."""
        reader, writer = await asyncio.open_connection("n1", PORT)
        with closing(writer):
            writer.write(b"".join(requests))
            for _ in requests:
                await read_response(reader)

    async def prober(self):
        reader, writer = await asyncio.open_connection("n1", PORT)

        async def ask():
            writer.write(get(b"/auth"))
            await read_response(reader)

        return ask


def post(path, content):
    body = json.dumps(content).encode()
    return POST % path + b"Content-Length: %d\r\n\r\n%b" % (len(body), body)


def check(user):
    return {"path": "/0", "user": str(user)}


def batch(users):
    return post(b"/check/batch", [check(user) for user in users])


async def pipeline(subject):
    await subject.send(*(post(b"/check", check(user)) for user in range(800)))


async def send_batches(subject):
    await subject.send(*[batch(range(BATCH_MAX))] * 2)


async def send_tiny_chunks(subject):
    await subject.send(POST % b"/check" + CHUNKED + b"1\r\n \r\n" * 20_000 + b"2\r\n{}\r\n0\r\n\r\n")


async def let_keys_expire(subject):
    table = subject.server.store.table(next(iter(subject.server.rules_file.rules.policies())).limit)
    for number in range(100_000):
        table.hit(str(number))
    await asyncio.sleep(2)


async def ask_for_the_busiest(subject):
    await subject.send(get(b"/busiest?top=200"))


async def count_many_keys(subject):
    for number in range(100_000):
        subject.server.busiest.count(str(number), True, subject.server.now_ms())


async def change_the_rules(subject):
    """The file is read in one step.  That work grows with the operator's rules, and not with keys or clients."""

    async def reload():
        subject.server.reload()

    subject.rules = "".join(map(RULE.format, range(100)))
    await subject.world.spawn("n1", reload())
    assert len(subject.server.rules_file.rules.rules) == 100


FAIRNESS = {
    "pipelined checks": Job(Limiter, nothing, pipeline),
    "batches": Job(Limiter, nothing, send_batches),
    "tiny chunks": Job(Limiter, nothing, send_tiny_chunks),
    "expired keys": Job(Limiter, let_keys_expire, lambda subject: subject.send(batch(range(200))), constant=True),
    "the busiest keys": Job(Limiter, count_many_keys, ask_for_the_busiest, constant=True),
    "new rules": Job(Limiter, nothing, change_the_rules, constant=True),
}
