"""The processes of examples/shortener."""

from lab.processes.examples import Example, Service

EXAMPLE = Example(
    "shortener",
    "short links: unique ids, a cache before a store, a rate limit",
    port=8510,
    needs=("redis", "kv"),
    libraries=("fastapi", "uvicorn", "httpx", "redis"),
    services=(Service("shortener", "app", 8511, nodes=2),),
)
