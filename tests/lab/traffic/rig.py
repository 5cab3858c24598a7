"""A real lab, and the means to read its traffic."""

import asyncio

import httpx
import pika
import redis
from confluent_kafka.admin import AdminClient

from lab import control
from tests.forks.server import FORKING_ALL_NODES
from tests.terminal import Terminal
from tooling.status import kafka as kafka_status


class RealLab:
    """A `mini up -d` in `folder`, and clients of its servers."""

    def __init__(self, folder):
        self.folder = folder
        self.data = folder / "data"
        self.rows = []
        self.mini = Terminal(folder=folder, variables=FORKING_ALL_NODES)
        self.traffic = Terminal(f"traffic {{}} --data {self.data}").run

    def ask(self, action, name=""):
        answer = control.ask(self.data, action, name)
        assert answer["ok"], answer["text"]
        self.rows[:] = answer.get("servers", self.rows)
        return answer

    async def act(self, action, name=""):
        await asyncio.to_thread(self.ask, action, name)

    def nodes(self, server):
        return [row for row in self.rows if row["server"] == server]

    def http(self, server, port=""):
        node = self.nodes(server)[0]
        number = node["other_ports"][port] if port else node["port"]
        return httpx.Client(base_url=f"http://127.0.0.1:{number}", auth=("guest", "guest"), timeout=20, trust_env=False)

    def redis(self):
        return redis.Redis("127.0.0.1", self.nodes("redis")[0]["port"])

    def kafka(self):
        return AdminClient({"bootstrap.servers": self.nodes("kafka")[0]["address"], "log_level": 0})

    def kafka_status(self):
        return kafka_status.read([node["address"] for node in self.nodes("kafka")], timeout_s=5)

    def rabbit(self, virtual_host):
        return pika.BlockingConnection(
            pika.ConnectionParameters("127.0.0.1", self.nodes("rabbit")[0]["port"], virtual_host)
        )
