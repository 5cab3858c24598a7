"""What must hold in the shop once all sagas have ended.  The checker reads the services' own databases."""

import sqlite3
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

PRICES_CENTS = {"pen": 150, "piano": 90_000}
STORIES = {
    "OrderPlaced TakePayment PaymentTaken ReserveStock StockReserved OrderConfirmed": "confirmed",
    "OrderPlaced TakePayment PaymentDeclined OrderCancelled": "cancelled",
    "OrderPlaced TakePayment PaymentTaken ReserveStock OutOfStock RefundPayment PaymentRefunded OrderCancelled": "cancelled",
}
"""The messages that an orchestrated order may have, and its state after them.  Choreography leaves out the commands."""
COMMANDS = {"TakePayment", "ReserveStock", "RefundPayment"}


class Request(NamedTuple):
    """The body of a POST."""

    customer: str
    item: str
    quantity: int
    saga: str


def query(data: Path, service: str, statement: str) -> list[Any]:
    """Return the rows of a query in the database of a service."""
    with closing(sqlite3.connect(f"{(data / service).as_uri()}.sqlite?mode=ro", uri=True)) as database:
        return database.execute(statement).fetchall()


def states(data: Path) -> dict[str, str]:
    """Return the state of each order, by its id."""
    return dict(query(data, "orders", "SELECT id, state FROM orders"))


def books(data: Path) -> dict[str, tuple[int, int]]:
    """Return for each customer the cents left and paid, and for each item the pieces left and reserved."""
    rows = query(data, "orders-payments", "SELECT * FROM accounts") + query(data, "orders-stock", "SELECT * FROM stock")
    return {name: (left, used) for name, left, used in rows}


def wrong_books(data: Path, before: Mapping[str, tuple[int, int]], orders: Mapping[str, Request]) -> Iterator[str]:
    """Yield each customer and item that has not given exactly what its confirmed orders say."""
    due = Counter[str]()
    ended = states(data)
    for order_id, order in orders.items():
        if ended.get(order_id) == "confirmed":
            due.update({order.customer: order.quantity * PRICES_CENTS[order.item], order.item: order.quantity})
    for name, found in books(data).items():
        if found != (expected := (before[name][0] - due[name], due[name])):
            yield f"the books do not add up: {name} has (left, used) {found}, but its orders make that {expected}"
    if unknown := ended.keys() - orders.keys():
        yield f"orders were placed twice: no key was answered with {sorted(unknown)[:3]}"


def wrong_stories(data: Path, documents: Mapping[str, Any]) -> Iterator[str]:
    """Yield each order for which the view shows a step twice, misses one, or disagrees with the service of orders."""
    for order_id, state in states(data).items():
        document = documents[order_id]
        left_out = COMMANDS if document["saga"] == "choreography" else set()
        kinds = [message["kind"] for message in document["messages"]]
        allowed = [
            [kind for kind in story.split() if kind not in left_out] for story, end in STORIES.items() if end == state
        ]
        if kinds not in allowed or document["state"] != state:
            yield f"a {state} order is {document['state']} in the view, and has the messages {' '.join(kinds)}"
