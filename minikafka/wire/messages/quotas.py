"""Quotas of clients: how much a user, a client id or an address may produce, fetch and ask.

minikafka has no quotas, but tools ask for them.  handlers/acls_and_quotas.py answers that there are none.

Source: KIP-546.
"""

from minikafka.wire.types import Boolean, Float64, Int8, Int16, Int32, String, Struct, message


@message(api_key=48, versions="0-1", flexible="1+")
class DescribeClientQuotasRequest(Struct):
    """Which quotas are there for these entities?"""

    components: list[Component]
    strict: Boolean  # only entities that have no other part than these

    class Component(Struct):
        entity_type: String  # user, client-id or ip
        match_type: Int8  # 0: this name, 1: the default, 2: any
        match: String | None


@message(api_key=48, versions="0-1", flexible="1+")
class DescribeClientQuotasResponse(Struct):
    """Entities with their quotas by name."""

    throttle_time_ms: Int32
    error_code: Int16
    error_message: String | None
    entries: list[Entry] | None

    class Entry(Struct):
        entity: list[Entity]
        values: list[Value]

        class Entity(Struct):
            entity_type: String
            entity_name: String | None  # None: the default

        class Value(Struct):
            key: String
            value: Float64
