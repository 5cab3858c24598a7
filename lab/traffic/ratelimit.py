"""The traffic of the rate limiter: each lane asks under one of the limiter's rules, with the traffic's name as its key.

A rule that counts all callers together is left out, because the traffic would spend what belongs to the user.  The rules
are in the user's file, which the traffic never edits.  So the setting `on_failure` chooses among the rules that are there.
"""

import json
from urllib.parse import quote

from lab.traffic.client import Client, Failed, Limited
from lab.traffic.settings import Setting

ON_FAILURE = Setting(
    "on_failure",
    "ratelimit",
    ("open", "closed", "mixed"),
    default="mixed",
    description="while its store is down, a rule allows every request (open), or refuses it (closed)",
)


class RateLimiter(Client):
    """A client of the limiter's HTTP service."""

    STORES = False
    SETTINGS = (ON_FAILURE,)
    BESIDE = ("redis",)

    def lanes(self) -> int:
        return 3

    async def open(self) -> None:
        self.questions = await self.questions_for(self.value_of(ON_FAILURE))

    async def questions_for(self, on_failure: str) -> list[dict[str, str]]:
        """Return a check for each rule that the traffic may use with this value of the setting."""
        self.node = self.nodes()[0]
        return [
            {"rule": rule["name"], "key": "&".join(f"{who}={self.name}" for who in rule["who"])}
            for rule in json.loads((await self.http(self.node, "GET /rules")).body)["rules"]
            if rule["who"] and rule["limits"]
            if on_failure == ON_FAILURE.default or (on_failure == rule["on_failure"] and not rule["shadow"])
        ]

    async def send(self, number: int) -> None:
        if not self.questions:
            value = self.value_of(ON_FAILURE)
            which = "" if value == ON_FAILURE.default else f' with on_failure = "{value}"'
            raise Failed(f"no rule{which} counts each caller by itself")
        question = json.dumps(self.questions[self.lane % len(self.questions)]).encode()
        if (await self.http(self.node, "POST /check", question, allowed=(429,))).status == 429:
            self.ledger.note("denied with 429", number)
            raise Limited
        self.ledger.note("allowed", number)

    async def unsettled(self) -> str:
        store = json.loads((await self.http(self.nodes()[0], "GET /status")).body)["store"]
        return "" if store["answers"] else "the limiter does not reach its store"

    async def remove(self) -> None:
        for question in await self.questions_for(ON_FAILURE.default):
            await self.http(self.node, f"DELETE /limits/{quote(question['key'])}")
