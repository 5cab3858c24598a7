"""Connections over which a broker asks other brokers, each dialled when it is first needed.

Responses come in the order of their requests.  Two kinds of requests that may wait for each other, as verifications wait for
markers, therefore need a `BrokerLinks` each.

Source: Kafka `InterBrokerSendThread`.
"""

from typing import TYPE_CHECKING, Any

from minikafka.network.peer_link import Answered, PeerLink, connect
from minikafka.network.timeouts import CONNECT_S, GrowingTimeout

if TYPE_CHECKING:
    from minikafka.broker import Broker


class BrokerLinks:
    """At most one connection from `broker` to each other broker, for requests of one API.

    version   the version of the requests.  A newer one would need a finalized feature: older brokers do not serve it.
    """

    def __init__(self, broker: Broker, purpose: str, version: int) -> None:
        self.broker = broker
        self.version = version
        self.client_id = f"broker-{broker.me}-{purpose}"
        self._links: dict[int, PeerLink] = {}
        self._dialling: dict[int, list[tuple[Any, Answered]]] = {}
        self._connect_timeouts: dict[int, GrowingTimeout] = {}

    def call(self, node: int, request: Any, answered: Answered) -> None:
        """Send `request` to a broker.  Call `answered` with its response, or with None if none comes in time."""
        link = self._links.get(node)
        if link is not None and link.is_open:
            self._send(link, request, answered)
        elif node in self._dialling:
            self._dialling[node].append((request, answered))
        else:
            self._dialling[node] = [(request, answered)]
            self.broker.background.start(self._dial(node), f"{self.client_id} dials {node}")

    def _send(self, link: PeerLink, request: Any, answered: Answered) -> None:
        """Send `request`, and abort the link if no response comes within `request.timeout.ms`."""
        broker = self.broker
        until_ms = broker.now_ms() + broker.settings.request_timeout_ms
        deadline = broker.deadlines.add(until_ms, lambda: link.abort("no answer in time"))

        def received(response: Any) -> None:
            broker.deadlines.cancel(deadline)
            answered(response)

        link.call_in(self.version, request, received)

    async def _dial(self, node: int) -> None:
        """Connect to `node` and send the requests that waited.  If that fails, answer each with None."""
        link = None
        if (address := self.broker.address_of(node)) is not None:
            timeout = self._connect_timeouts.setdefault(node, GrowingTimeout(*CONNECT_S))
            try:
                link = await connect(*address, self.client_id, lambda lost: None, timeout.seconds, self.broker.dialler)
            except TimeoutError:
                timeout.grow()
            except OSError:
                pass
            else:
                timeout.shrink()
                self._links[node] = link
        for request, answered in self._dialling.pop(node):
            if link is not None and link.is_open:
                self._send(link, request, answered)
            else:
                answered(None)

    def drop(self, node: int) -> None:
        """End the connection to a broker, so that nobody waits for its responses any longer."""
        if (link := self._links.pop(node, None)) is not None:
            link.abort("the link is not needed any more")
        if waiting := self._dialling.get(node):
            self._dialling[node] = []  # the dial goes on, and may take long
            for _, answered in waiting:
                answered(None)

    def close(self) -> None:
        """End all connections."""
        for node in list(self._links):
            self.drop(node)
