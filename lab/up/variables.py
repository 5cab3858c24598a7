"""The environment variables that tell an application where the servers of a lab are."""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from lab.up.logins import Login

OTHERS = ("kv", "lb", "ratelimit")


def variables_of(rows: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return the variables for the rows of `mini ps --json`.  The first server of each kind gets the plain names."""
    by_role: dict[str, list[Mapping[str, Any]]] = {}
    for row in rows:
        if row["port"]:
            by_role.setdefault(row["role"], []).append(row)

    def addresses(role: str) -> str:
        """Return a bootstrap list.  It has only the first cluster, because a client takes any of its nodes."""
        nodes = by_role.get(role, [])
        return ",".join(row["address"] for row in nodes if row.get("cluster") == nodes[0].get("cluster"))

    found = {"KAFKA_BOOTSTRAP_SERVERS": addresses("kafka"), "KAFKA_BROKERS": addresses("kafka")}
    found["REDIS_SENTINELS"] = ",".join(row["address"] for row in by_role.get("sentinel", ()))
    found["REDIS_CLUSTER_NODES"] = addresses("shard")
    for row in by_role.get("shard", ())[:1]:
        found |= {"REDIS_CLUSTER_URL": row["url"], "REDIS_CLUSTER_PASSWORD": row["login"]["password"]}
    for row in [*by_role.get("redis", ()), *by_role.get("shard", ())][:1]:
        found |= {"REDIS_URL": row["url"], "REDIS_HOST": "127.0.0.1", "REDIS_PORT": str(row["port"])}
        found |= {"REDIS_USERNAME": row["login"]["user"], "REDIS_PASSWORD": row["login"]["password"]}
    for row in by_role.get("rabbit", ())[:1]:
        management = Login(**row["login"]).url("http", f"127.0.0.1:{row['other_ports']['management']}")
        found |= {"AMQP_URL": row["url"], "RABBITMQ_URL": row["url"], "RABBITMQ_MANAGEMENT_URL": management}
        found |= {"RABBITMQ_HOST": "127.0.0.1", "RABBITMQ_PORT": str(row["port"])}
    found |= {f"{role.upper()}_URL": by_role[role][0]["url"] for role in OTHERS if role in by_role}

    # Each process has a variable of its own too.
    prefixes = dict.fromkeys(("redis", "replica", "sentinel", "shard"), "REDIS_URL") | {
        "rabbit": "AMQP_URL",
        "kafka": "KAFKA_BROKER",
    }
    for role, prefix in prefixes.items():
        for row in by_role.get(role, ()):
            found[f"{prefix}_{re.sub(r'[.-]', '_', row['name']).upper()}"] = row["url"]
    return {name: value for name, value in found.items() if value}
