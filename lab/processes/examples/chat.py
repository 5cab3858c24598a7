"""The processes of examples/chat."""

from lab.processes.examples import Example, Service

EXAMPLE = Example(
    "chat",
    "messages over WebSockets or long polling: pub/sub, a history, who is online",
    port=8520,
    needs=("redis",),
    libraries=("fastapi", "uvicorn", "websockets", "redis"),
    services=(Service("chat", "app", 8521, nodes=2),),
)
