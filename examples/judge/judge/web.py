"""The web server: it queues submissions, and stores the verdicts that come back."""

import asyncio
import os
import sqlite3
import uuid
from collections import deque
from collections.abc import Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import uvicorn
from aio_pika.abc import AbstractChannel, AbstractIncomingMessage
from fastapi import Body, FastAPI, HTTPException, Response
from fastapi.responses import FileResponse
from pydantic import ValidationError

from .broker import TIMEOUT_SECONDS, Broker, Submission, publish
from .puzzles import PUZZLES
from .service import service_of

# A message may come twice, so each table has a key that lets only the first one in.
TABLES = (
    "CREATE TABLE IF NOT EXISTS verdicts (id TEXT PRIMARY KEY, user, puzzle, answer, outcome, attempt, worker)",
    "CREATE TABLE IF NOT EXISTS solved (user, puzzle, PRIMARY KEY (user, puzzle))",
    "CREATE TABLE IF NOT EXISTS submitted (id TEXT PRIMARY KEY)",
)
INSERTS = {
    "all-verdicts": "INSERT OR IGNORE INTO verdicts VALUES (:id, :user, :puzzle, :answer, :outcome, :attempt, :worker)",
    "solutions": "INSERT OR IGNORE INTO solved VALUES (:user, :puzzle)",
}
"""What is done with a message of each queue."""
SCORES = "SELECT user, count(*) AS solved FROM solved GROUP BY user ORDER BY solved DESC, user LIMIT 5"
TOTALS = """SELECT (SELECT count(*) FROM (SELECT id FROM submitted UNION SELECT id FROM verdicts)) AS submitted,
                   (SELECT count(*) FROM verdicts) AS judged"""
"""A submission counts once it is confirmed or judged.  One that got 503 may have arrived all the same."""
Text = Annotated[str, Body(min_length=1, max_length=40)]


def create_app(amqp_urls: Sequence[str], data: Path) -> FastAPI:
    """Return the web server.  All its nodes must have the same folder `data`."""
    notices: deque[str] = deque(maxlen=6)

    def sql(statement: str, values: Any = ()) -> list[dict[str, Any]]:
        with closing(sqlite3.connect(data / "judge.sqlite", timeout=10)) as database, database:
            database.row_factory = sqlite3.Row
            return [dict(row) for row in database.execute(statement, values)]

    for table in TABLES:
        sql(table)

    # What comes from the broker.

    async def on_verdict(insert: str, message: AbstractIncomingMessage) -> None:
        try:
            await asyncio.to_thread(sql, insert, Submission.model_validate_json(message.body).model_dump())
        except ValidationError:
            await message.reject()
        except sqlite3.Error:  # the disk may be full
            await asyncio.sleep(TIMEOUT_SECONDS)
            await message.reject(requeue=True)
        else:
            await message.ack()

    async def on_notice(message: AbstractIncomingMessage) -> None:
        notices.appendleft(message.body[:200].decode(errors="replace"))

    async def begin(channel: AbstractChannel) -> None:
        await channel.set_qos(prefetch_count=10)
        for name, insert in INSERTS.items():
            await (await channel.get_queue(name)).consume(partial(on_verdict, insert))
        own = await channel.declare_queue(exclusive=True)  # it ends with the connection, and notices may be lost
        await own.bind("notices")
        await own.consume(on_notice, no_ack=True)

    # What comes from browsers.

    app = service_of(broker := Broker(amqp_urls, begin))

    @app.get("/")
    async def page() -> Response:
        return FileResponse(Path(__file__).with_name("page.html"))

    @app.post("/submissions", status_code=202)
    async def submit(user: Text, puzzle: Text, answer: Text) -> dict[str, str]:
        """Queue a submission.  202 means that the broker has confirmed it, and that it will be judged later."""
        if puzzle not in PUZZLES:
            raise HTTPException(404, "There is no such puzzle.")
        submission = Submission(id=uuid.uuid4().hex, user=user, puzzle=puzzle, answer=answer)
        await publish(broker.channel(), "work", "new", submission)
        with suppress(sqlite3.Error):  # the broker has the submission, so an error would be the wrong answer
            await asyncio.to_thread(sql, "INSERT INTO submitted VALUES (?)", [submission.id])
        return {"id": submission.id}

    @app.get("/verdicts/{id}")
    def verdicts(id: str) -> list[dict[str, Any]]:
        return sql("SELECT * FROM verdicts WHERE id = ?", [id])

    @app.get("/state")
    async def state() -> dict[str, Any]:
        waiting = {}
        for name in "submissions", "retries", "dead":
            queue = await broker.channel().declare_queue(name, passive=True, timeout=TIMEOUT_SECONDS)
            waiting[name] = queue.declaration_result.message_count
        return {
            "puzzles": {name: puzzle.question for name, puzzle in PUZZLES.items()},
            "waiting": waiting,
            "totals": (await asyncio.to_thread(sql, TOTALS))[0],
            "verdicts": await asyncio.to_thread(sql, "SELECT * FROM verdicts ORDER BY rowid DESC LIMIT 6"),
            "scores": await asyncio.to_thread(sql, SCORES),
            "notices": list(notices),
        }

    return app


if __name__ == "__main__":
    env = os.environ
    folder = Path(env["MINI_DATA"], "judge-data")
    folder.mkdir(0o700, exist_ok=True)
    uvicorn.run(create_app(env["AMQP_URLS"].split(","), folder), port=int(env["PORT"]), access_log=False)
