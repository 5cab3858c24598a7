"""The service that keeps the money.  For each customer, the balance and what was paid always have the same sum."""

from pathlib import Path
from sqlite3 import Connection

from fastapi import FastAPI

from .messages import Kind, Order
from .process import serve
from .service import Service, Steps

SCHEMA = """
    CREATE TABLE IF NOT EXISTS accounts (customer TEXT PRIMARY KEY, balance_cents INTEGER, paid_cents INTEGER);
    INSERT OR IGNORE INTO accounts VALUES ('ada', 1000000, 0), ('bob', 200000, 0), ('cleo', 1000, 0)
"""
PAY = """
    UPDATE accounts SET balance_cents = balance_cents - :cents, paid_cents = paid_cents + :cents
    WHERE customer = :customer AND balance_cents >= :cents
"""


def take_payment(database: Connection, order: Order) -> Kind:
    """Take the price from the customer's account, if there is one and it holds enough."""
    is_paid = database.execute(PAY, {"customer": order.customer, "cents": order.cents}).rowcount
    return Kind.PAYMENT_TAKEN if is_paid else Kind.PAYMENT_DECLINED


def refund_payment(database: Connection, order: Order) -> Kind:
    """Give the price back.  This is the compensation: the payment has long been committed, and cannot be rolled back."""
    database.execute(PAY, {"customer": order.customer, "cents": -order.cents})
    return Kind.PAYMENT_REFUNDED


STEPS: Steps = {
    "choreography": {Kind.ORDER_PLACED: take_payment, Kind.OUT_OF_STOCK: refund_payment},
    "orchestration": {Kind.TAKE_PAYMENT: take_payment, Kind.REFUND_PAYMENT: refund_payment},
}


def create_app(kafka_servers: str, data: Path) -> FastAPI:
    service = Service("orders-payments", kafka_servers, data, SCHEMA, STEPS)

    @service.app.get("/accounts")
    async def accounts() -> list[dict[str, str | int]]:
        return [dict(row) for row in service.database.execute("SELECT * FROM accounts")]

    return service.app


if __name__ == "__main__":
    serve(create_app)
