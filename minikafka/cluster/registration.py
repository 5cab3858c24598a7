"""A broker's registration request: its listeners, its log directories, and whether its last shutdown was clean.

The broker repeats its registration when a disk has become full, or has room again.  That does not change its broker epoch.

Source: KIP-631, KIP-858, KIP-966.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from minikafka.controller.features import FEATURES
from minikafka.controller.image import FULL_DISK, Broker
from minikafka.network.controller_channel import ControllerChannel, ControllerUnavailable
from minikafka.settings.security_options import PROTOCOLS
from minikafka.wire.messages.controller import BrokerRegistrationRequest

if TYPE_CHECKING:
    from minikafka.node import Node

ANSWER_S = 2.0  # the timeout of a request to the controller


def registration_request(node: Node) -> BrokerRegistrationRequest:
    """Return the request with which `node` would register now."""
    features = {name: (levels.minimum, levels.maximum) for name, levels in FEATURES.items()}
    features |= {FULL_DISK + log_dir.id.hex(): (0, 0) for log_dir in node.folders.online() if log_dir.is_full}
    return BrokerRegistrationRequest(
        broker_id=node.me,
        cluster_id=node.folders.cluster_id or node.settings.cluster_id,
        incarnation_id=node.incarnation,
        listeners=[
            BrokerRegistrationRequest.Listener(
                name=listener.name,
                host=listener.advertised_host,
                port=listener.advertised_port or node.port_of(listener.name),
                security_protocol=PROTOCOLS.index(listener.protocol),
            )
            for listener in node.listeners
            if listener.role == "broker" and listener.advertised
        ],
        features=[
            BrokerRegistrationRequest.Feature(name=name, min_supported_version=minimum, max_supported_version=maximum)
            for name, (minimum, maximum) in features.items()
        ],
        rack=node.settings.broker_rack or None,
        log_dirs=node.folders.online_ids(),
        previous_broker_epoch=_previous_epoch(node),
    )


def _previous_epoch(node: Node) -> int:
    """Return the broker epoch since which `node` has lost no record, or -1 if it may have lost some.

    A running broker registers again if the controller has unregistered it.  It still has all records of its present epoch.
    """
    if node.lifecycle is not None and node.lifecycle.epoch >= 0:
        return node.lifecycle.epoch
    return node.folders.previous_epoch


async def register_again(node: Node, registered: Broker, channel: ControllerChannel) -> None:
    """Try once to update `registered`, the node's registration in the metadata."""
    request = registration_request(node)
    request.log_dirs = list(registered.directories)  # only a heartbeat moves the leaderships off a failed one
    with suppress(ControllerUnavailable):
        await channel.call(request, ANSWER_S)
