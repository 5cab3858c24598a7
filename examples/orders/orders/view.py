"""The side of CQRS that answers queries: each order with its messages, which no other service has together.

All that it holds comes from the topic, so it can be thrown away and rebuilt by replay.  It needs no consumer group: it
stores its offsets in the transaction that stores the rows, so the two always agree.
"""

import json
from pathlib import Path
from typing import Any

from aiokafka import AIOKafkaConsumer, TopicPartition
from fastapi import FastAPI, HTTPException, Response
from fastapi.responses import FileResponse

from .messages import ENDS, Message
from .process import app_with, open_database, serve
from .topic import PARTITIONS, TOPIC, connected, messages_in, next_batches

BATCH = 500
NEWEST = 20
SCHEMA = """
    CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, time REAL NOT NULL, document TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS orders_by_time ON orders (time);
    CREATE TABLE IF NOT EXISTS offsets (partition INTEGER PRIMARY KEY, next INTEGER NOT NULL)
"""
Document = dict[str, Any]


class View:
    """One document for each order, in the shape that the page needs."""

    def __init__(self, kafka_servers: str, data: Path) -> None:
        self._servers = kafka_servers
        self._must_seek = True
        self.database = open_database(data / "orders-view.sqlite", SCHEMA)

    def find(self, order_id: str) -> Document | None:
        row = self.database.execute("SELECT document FROM orders WHERE id = ?", [order_id]).fetchone()
        return json.loads(row["document"]) if row else None

    def newest(self) -> list[Document]:
        rows = self.database.execute("SELECT document FROM orders ORDER BY time DESC LIMIT ?", [NEWEST])
        return [json.loads(row["document"]) for row in rows]

    def apply(self, message: Message) -> None:
        """Add a message to the document of its order.  An outbox may have sent it twice, and then it is ignored."""
        document = self.find(message.order.id) or {**dict(message.order), "state": "pending", "messages": []}
        if all(known["id"] != message.id for known in document["messages"]):
            document["messages"].append(message.model_dump(exclude={"order"}))
            document["state"] = ENDS.get(message.kind, document["state"])
            row = message.order.id, document["messages"][0]["time"], json.dumps(document)
            self.database.execute("REPLACE INTO orders VALUES (?, ?, ?)", row)

    def clear(self) -> None:
        """Forget everything, so that `follow` reads the topic from its beginning."""
        with self.database:
            self.database.execute("DELETE FROM orders")
            self.database.execute("DELETE FROM offsets")
        self._must_seek = True

    async def follow(self) -> None:
        """Apply the messages of the topic, from the stored offsets on."""
        async with connected(AIOKafkaConsumer, self._servers, auto_offset_reset="earliest") as consumer:
            consumer.assign(partitions := [TopicPartition(TOPIC, number) for number in range(PARTITIONS)])
            while True:
                offsets = dict(self.database.execute("SELECT partition, next FROM offsets").fetchall())
                for each in partitions:
                    consumer.seek(each, offsets.get(each.partition, 0))
                self._must_seek = False
                while not self._must_seek:
                    batches = await next_batches(consumer, timeout_ms=500, max_records=BATCH)
                    if not self._must_seek:  # the view may have been cleared during the wait
                        self._store(batches)

    def _store(self, batches: dict[TopicPartition, list[Any]]) -> None:
        with self.database:
            for each, records in batches.items():
                for message in messages_in(records):
                    self.apply(message)
                self.database.execute("REPLACE INTO offsets VALUES (?, ?)", (each.partition, records[-1].offset + 1))


def create_app(kafka_servers: str, data: Path) -> FastAPI:
    view = View(kafka_servers, data)
    app = app_with(view.database, view.follow)

    @app.get("/")
    async def page() -> Response:
        return FileResponse(Path(__file__).parent / "page.html")

    @app.get("/orders")
    async def newest() -> list[Document]:
        return view.newest()

    @app.get("/orders/{order_id}")
    async def one(order_id: str) -> Document:
        if document := view.find(order_id):
            return document
        raise HTTPException(404, "the view does not know this order, or not yet")

    @app.delete("/view", status_code=204)
    async def rebuild() -> None:
        view.clear()

    return app


if __name__ == "__main__":
    serve(create_app)
