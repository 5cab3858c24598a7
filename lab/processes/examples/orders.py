"""The processes of examples/orders."""

from lab.processes.examples import Example, Service

EXAMPLE = Example(
    "orders",
    "a shop: an outbox, a saga in two ways, a view by replay, an idempotent POST",
    port=8530,
    needs=("kafka",),
    libraries=("fastapi", "uvicorn", "aiokafka"),
    services=(
        Service("orders", "orders", 8531),
        Service("orders-payments", "payments", 8532),
        Service("orders-stock", "stock", 8533),
        Service("orders-view", "view", 8534),
    ),
)
