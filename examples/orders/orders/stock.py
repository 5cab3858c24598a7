"""The service that keeps the goods.  For each item, what is available and what is reserved always have the same sum."""

from pathlib import Path
from sqlite3 import Connection

from fastapi import FastAPI

from .messages import Kind, Order
from .process import serve
from .service import Service, Steps

SCHEMA = """
    CREATE TABLE IF NOT EXISTS stock (item TEXT PRIMARY KEY, available INTEGER, reserved INTEGER);
    INSERT OR IGNORE INTO stock VALUES ('pen', 5000, 0), ('lamp', 20, 0), ('piano', 0, 0)
"""
RESERVE = """
    UPDATE stock SET available = available - :quantity, reserved = reserved + :quantity
    WHERE item = :item AND available >= :quantity
"""


def reserve_stock(database: Connection, order: Order) -> Kind:
    """Set the goods aside, if there are enough.  No later step can fail, so this one needs no compensation."""
    is_reserved = database.execute(RESERVE, {"item": order.item, "quantity": order.quantity}).rowcount
    return Kind.STOCK_RESERVED if is_reserved else Kind.OUT_OF_STOCK


STEPS: Steps = {
    "choreography": {Kind.PAYMENT_TAKEN: reserve_stock},
    "orchestration": {Kind.RESERVE_STOCK: reserve_stock},
}


def create_app(kafka_servers: str, data: Path) -> FastAPI:
    service = Service("orders-stock", kafka_servers, data, SCHEMA, STEPS)

    @service.app.get("/stock")
    async def stock() -> list[dict[str, str | int]]:
        return [dict(row) for row in service.database.execute("SELECT * FROM stock")]

    return service.app


if __name__ == "__main__":
    serve(create_app)
