"""API routes for virtual hosts and their queues, exchanges, bindings and policies.

Every route takes a `Call` and returns the response: a list of views (JSON objects), one view, or a status without a body.
"""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from aiohttp import web

from minirabbit.definitions.policies import check_matchable
from minirabbit.definitions.transfer import fits_short_string
from minirabbit.errors import NotFound
from minirabbit.management.call import Call, Refused, not_found
from minirabbit.management.reports import key_of
from minirabbit.management.slow_patterns import check_policy
from minirabbit.management.views import (
    View,
    binding_view,
    consumer_view,
    depth_of,
    exchange_view,
    online_of,
    policy_view,
    properties_key,
    queue_view,
)
from minirabbit.wire.declaring import Method
from minirabbit.wire.methods import (
    ExchangeBind,
    ExchangeDeclare,
    ExchangeDelete,
    ExchangeUnbind,
    QueueBind,
    QueueDeclare,
    QueueDelete,
    QueuePurge,
    QueueUnbind,
)

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue
    from minirabbit.routing.bindings import Binding
    from minirabbit.routing.exchanges import Exchange
    from minirabbit.virtual_host import VirtualHost

CREATED = web.HTTPCreated.status_code
DONE = web.HTTPNoContent.status_code

DEFAULT_EXCHANGE = "amq.default"
"""How paths name the exchange that has no name."""


def answer_created(was_there: bool) -> int:
    """201 for something new, 204 for something that was there already."""
    return DONE if was_there else CREATED


def find_named(views: Iterable[View], name: str) -> View:
    """Return the view with this name.  Raises Refused if there is none."""
    for view in views:
        if view["name"] == name:
            return view
    raise not_found()


# -- queues ---------------------------------------------------------------------------------------------------------------


def queue_of(call: Call) -> Queue:
    """The queue that the path names."""
    queue = call.host.queues.get(call["name"])
    if queue is None:
        raise not_found()
    return queue


def view_of_queue(call: Call, host: VirtualHost, queue: Queue) -> View:
    """Return the view of a queue, or the view that its home node has reported."""
    reported = call.reports["queues"].get(key_of(host.name, queue.name))
    return reported or queue_view(call.broker, host, queue, call.rates)


def queues(call: Call) -> Iterable[View]:
    """GET /api/queues: all queues that the user may see, by virtual host and name."""
    for host in sorted(call.hosts(), key=lambda host: host.name):
        for queue in sorted(host.queues.values(), key=lambda queue: queue.name):
            if not queue.deleted:  # it may have gone while the list was written
                yield view_of_queue(call, host, queue)


def queues_for_flower(call: Call) -> list[View]:
    """GET /api/queues//: the queues of the virtual host `/`.

    Flower asks like this.  RabbitMQ looks for a virtual host without a name and returns 404, so there Flower shows no queues.
    """
    return [view for view in queues(call) if view["vhost"] == "/"]


def queue(call: Call) -> View:
    """GET one queue, with its consumers."""
    found = queue_of(call)
    here = [consumer_view(call.broker, call.host, found, each) for each in found.consumers]
    return view_of_queue(call, call.host, found) | {"consumer_details": here or reported_consumers(call)}


def reported_consumers(call: Call) -> list[View]:
    """Return the consumers of all nodes of a cluster, each with what the node of its queue knows about it."""
    return [view | call.reports["waiting"].get(key, {}) for key, view in call.reports["consumers"].items()]


def put_queue(call: Call) -> int:
    """Declare a queue.  It is durable only if the body says `"durable": true`."""
    was_there = call["name"] in call.host.queues
    flags = {name: call.flag(name) for name in ("durable", "auto_delete")}
    call.carry_out(QueueDeclare(queue=call["name"], arguments=call.table("arguments"), **flags))
    return answer_created(was_there)


def delete_queue(call: Call) -> int:
    """Delete a queue, if `if-unused` and `if-empty` allow it."""
    unused = call.query.get("if-unused") == "true"
    empty = call.query.get("if-empty") == "true"
    name = queue_of(call).name
    if fits_short_string(name):
        call.carry_out(QueueDelete(queue=name, if_unused=unused, if_empty=empty))
    else:  # an old folder may hold such a queue, and no method of AMQP can name it
        call.check("configure", call.host, name)
        call.host.delete_queue(None, name, if_unused=unused, if_empty=empty)
    return DONE


def purge(call: Call) -> int:
    """Drop all ready messages of a queue."""
    call.carry_out(QueuePurge(queue=queue_of(call).name))
    return DONE


def consumers(call: Call) -> Iterator[View]:
    """GET /api/consumers: who consumes what.  Without the tag monitoring, a user sees only its own."""
    here = (
        consumer_view(call.broker, host, found, consumer)
        for host in call.all_hosts()
        for found in list(host.queues.values())
        for consumer in list(found.consumers)
    )
    for view in chain(here, reported_consumers(call)):
        if call.may_watch(view["channel_details"]["user"]):
            yield view


# -- exchanges ------------------------------------------------------------------------------------------------------------


def exchange_name(call: Call, part: str = "name") -> str:
    """Return the name of the exchange in the path, as AMQP writes it."""
    return "" if call[part] == DEFAULT_EXCHANGE else call[part]


def exchange_of(call: Call, part: str = "name") -> Exchange:
    """The exchange that the path names."""
    exchange = call.host.routing.exchanges.get(exchange_name(call, part))
    if exchange is None:
        raise not_found()
    return exchange


def exchanges(call: Call) -> Iterator[View]:
    """GET /api/exchanges."""
    for host in sorted(call.hosts(), key=lambda host: host.name):
        for found in sorted(host.routing.exchanges.values(), key=lambda exchange: exchange.name):
            yield exchange_view(call.broker, host, found)


def exchange(call: Call) -> View:
    """GET one exchange."""
    return exchange_view(call.broker, call.host, exchange_of(call))


def put_exchange(call: Call) -> int:
    """Declare an exchange; `direct` if the body names no type."""
    name = call["name"]
    kind = str(call.body.get("type", "direct"))
    was_there = name in call.host.routing.exchanges
    flags = {name: call.flag(name) for name in ("durable", "auto_delete", "internal")}
    call.carry_out(ExchangeDeclare(exchange=name, type=kind, arguments=call.table("arguments"), **flags))
    return answer_created(was_there)


def delete_exchange(call: Call) -> int:
    """Delete an exchange, if `if-unused` allows it."""
    call.carry_out(ExchangeDelete(exchange=exchange_of(call).name, if_unused=call.query.get("if-unused") == "true"))
    return DONE


# -- bindings -------------------------------------------------------------------------------------------------------------


def bindings(call: Call) -> Iterator[View]:
    """GET /api/bindings."""
    for host in call.hosts():
        for binding in list(host.routing.bindings()):
            yield binding_view(host, binding)


def bindings_of_queue(call: Call) -> list[View]:
    """The bindings that lead to a queue."""
    return views_of(call, call.host.routing.bindings_to(queue_of(call)))


def bindings_from(call: Call) -> list[View]:
    """The bindings whose source is an exchange."""
    return views_of(call, call.host.routing.bindings_from(exchange_of(call)))


def bindings_to(call: Call) -> list[View]:
    """The bindings that lead to an exchange."""
    return views_of(call, call.host.routing.bindings_to(exchange_of(call)))


def views_of(call: Call, found: Iterable[Binding[Queue]]) -> list[View]:
    """Views of bindings in the virtual host that the path names."""
    return [binding_view(call.host, binding) for binding in found]


def between(call: Call) -> list[Binding[Queue]]:
    """The bindings between the two ends that the path names: e/SOURCE/q/QUEUE or e/SOURCE/e/EXCHANGE."""
    source = exchange_of(call, "source")
    return [binding for binding in call.host.routing.bindings_to(destination_of(call)) if binding.source is source]


def destination_of(call: Call) -> Exchange | Queue:
    """The second end, a queue or an exchange."""
    if call["kind"] == "e":
        return exchange_of(call, "destination")
    found = call.host.queues.get(call["destination"])
    if found is None:
        raise not_found()
    return found


def bindings_between(call: Call) -> list[View]:
    """GET the bindings between two ends."""
    return views_of(call, between(call))


async def bind(call: Call) -> web.Response:
    """POST a binding; the response says where the new one is found."""
    destination = call["destination"]
    key = str(call.body.get("routing_key", ""))
    arguments = call.table("arguments")
    try:
        await call.session().call(binding_method(call, QueueBind, ExchangeBind, key, arguments))
    except NotFound as error:
        raise Refused(404, "not_found", error.explanation) from None
    found = (each for each in between(call) if each.key == key and dict(each.arguments) == arguments)
    made = next(found, None) or missing()  # in a cluster, it may be deleted already
    location = f"{quote(destination, safe='')}/{quote(properties_key(made), safe='')}"
    return web.Response(status=CREATED, headers={"Location": location})


def binding_method(
    call: Call, for_queue: type[Method], for_exchange: type[Method], key: str, arguments: dict[str, Any]
) -> Method:
    """Return the method that binds or unbinds the two ends in the path.  Its class depends on the destination."""
    source = exchange_name(call, "source")
    if call["kind"] == "q":
        return for_queue(exchange=source, queue=call["destination"], routing_key=key, arguments=arguments)
    return for_exchange(
        source=source, destination=exchange_name(call, "destination"), routing_key=key, arguments=arguments
    )


def binding_of(call: Call) -> Binding[Queue]:
    """The binding that the path names by its properties key."""
    for binding in between(call):
        if properties_key(binding) == call["properties"]:
            return binding
    raise not_found()


def binding(call: Call) -> View:
    """GET one binding."""
    return binding_view(call.host, binding_of(call))


def unbind(call: Call) -> int:
    """DELETE one binding."""
    found = binding_of(call)
    call.carry_out(binding_method(call, QueueUnbind, ExchangeUnbind, found.key, dict(found.arguments)))
    return DONE


# -- policies -------------------------------------------------------------------------------------------------------------


def policies(call: Call) -> Iterator[View]:
    """GET /api/policies."""
    for host in call.hosts():
        yield from map(policy_view, call.broker.policies.of(host.name))


def policy(call: Call) -> View:
    """GET one policy."""
    return find_named(policies(call), call["name"])


def missing() -> Any:
    """Raises Refused: nothing of that name."""
    raise not_found()


def put_policy(call: Call) -> int:
    """Set a policy."""
    host = call.host
    name = call["name"]
    pattern, definition = call.need(("pattern", "definition"))
    was_there = any(each.name == name for each in call.broker.policies.of(host.name))
    priority = call.body.get("priority", 0)
    apply_to = call.body.get("apply-to", "all")
    check_policy(call, host.name, call.body)
    check_matchable(pattern)
    call.change("put_policy", host.name, name, pattern, definition, priority, apply_to)
    return answer_created(was_there)


def delete_policy(call: Call) -> int:
    """Remove a policy."""
    call.change("delete_policy", call.host.name, policy(call)["name"])
    return DONE


# -- virtual hosts --------------------------------------------------------------------------------------------------------


def vhost_view(call: Call, host: VirtualHost) -> View:
    """A virtual host, with its metadata and the sums over its queues."""
    found = [call.counts_of(queue) for queue in host.queues.values()]
    ready = sum(each.ready_count for each in found)
    unacked = sum(each.unacked for each in found)
    return {
        "name": host.name,
        "description": host.metadata.get("description", ""),
        "tags": host.metadata.get("tags", []),
        "default_queue_type": host.metadata.get("default_queue_type") or "undefined",
        "metadata": host.metadata,
        "tracing": False,
        "cluster_state": {
            name: "running" if is_online else "stopped" for name, is_online in online_of(call.broker).items()
        },
        "messages": sum(map(depth_of, found)),
        "messages_ready": ready,
        "messages_unacknowledged": unacked,
    }


def vhosts(call: Call) -> Iterator[View]:
    """GET /api/vhosts: those that the user may see."""
    for host in call.watched_hosts():
        yield vhost_view(call, host)


def vhost(call: Call) -> View:
    """GET one virtual host."""
    return vhost_view(call, call.host)


METADATA = ("description", "tags", "default_queue_type")


def put_vhost(call: Call) -> int:
    """Create a virtual host, or change its description, tags and default type of queue.

    Whoever creates one may do everything in it.
    """
    name = call["vhost"]
    was_there = name in call.broker.virtual_hosts
    metadata: dict[str, Any] = {key: call.body[key] for key in METADATA if key in call.body}
    if "tags" in metadata:
        metadata["tags"] = call.tags()
    call.change("put_vhost", name, metadata or None, call.user.name)
    return answer_created(was_there)


def delete_vhost(call: Call) -> int:
    """Delete a virtual host with everything in it."""
    if call["vhost"] not in call.broker.virtual_hosts:
        raise not_found()
    call.change("delete_vhost", call["vhost"])
    return DONE
