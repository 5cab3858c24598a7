"""The processes of examples/judge."""

from lab.processes.examples import Example, Service

EXAMPLE = Example(
    "judge",
    "a queue of submissions: workers, retries, a dead-letter queue",
    port=8540,
    needs=("rabbit-cluster",),
    libraries=("fastapi", "uvicorn", "aio_pika"),
    services=(Service("judge-web", "web", 8541, nodes=2), Service("judge-worker", "worker", 8543, nodes=2)),
)
