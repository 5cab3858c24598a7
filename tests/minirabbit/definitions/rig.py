"""The definitions that a real RabbitMQ has exported."""

import json
from pathlib import Path

DOCUMENTS = Path(__file__).parent / "documents"
"""Exported by RabbitMQ 3.10.8: the same broker by rabbitmqctl, by the management API, and one virtual host of it."""


def read(name: str) -> dict[str, object]:
    return json.loads((DOCUMENTS / f"{name}.json").read_text())
