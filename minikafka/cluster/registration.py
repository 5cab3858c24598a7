"""A broker's registration request: its listeners, its log directories, and whether its last shutdown was clean.

The broker repeats its registration when a disk has become full, or has room again.  That does not change its broker epoch.

Source: KIP-631, KIP-858, KIP-966.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from minikafka.cluster.lifecycle import Lifecycle
from minikafka.controller.features import FEATURES
from minikafka.controller.image import FULL_DISK, Broker
from minikafka.log.data_folders import DataFolders
from minikafka.network.controller_channel import ControllerChannel, ControllerUnavailable
from minikafka.settings.addresses import Listener
from minikafka.settings.security_options import PROTOCOLS
from minikafka.settings.typed_settings import KafkaSettings
from minikafka.wire.messages.controller import BrokerRegistrationRequest

TIMEOUT_S = 2.0  # of a request to the controller


def registration_request(
    settings: KafkaSettings,
    folders: DataFolders,
    incarnation: bytes,
    listeners: Sequence[Listener],
    port_of: Callable[[str], int],
    lifecycle: Lifecycle | None,
) -> BrokerRegistrationRequest:
    """Return the request with which a broker would register now.  `port_of` returns the port of a listener by its name."""
    features = {name: (levels.minimum, levels.maximum) for name, levels in FEATURES.items()}
    features |= {FULL_DISK + log_dir.id.hex(): (0, 0) for log_dir in folders.online() if log_dir.is_full}
    return BrokerRegistrationRequest(
        broker_id=settings.node_id,
        cluster_id=folders.cluster_id or settings.cluster_id,
        incarnation_id=incarnation,
        listeners=[
            BrokerRegistrationRequest.Listener(
                name=listener.name,
                host=listener.advertised_host,
                port=listener.advertised_port or port_of(listener.name),
                security_protocol=PROTOCOLS.index(listener.protocol),
            )
            for listener in listeners
            if listener.role == "broker" and listener.advertised
        ],
        features=[
            BrokerRegistrationRequest.Feature(name=name, min_supported_version=minimum, max_supported_version=maximum)
            for name, (minimum, maximum) in features.items()
        ],
        rack=settings.broker_rack or None,
        log_dirs=folders.online_ids(),
        previous_broker_epoch=_previous_epoch(folders, lifecycle),
    )


def _previous_epoch(folders: DataFolders, lifecycle: Lifecycle | None) -> int:
    """Return the broker epoch since which the broker has lost no record, or -1 if it may have lost some.

    A running broker registers again if the controller has unregistered it.  It still has all records of its present epoch.
    """
    if lifecycle is not None and lifecycle.epoch >= 0:
        return lifecycle.epoch
    return folders.previous_epoch


async def register_again(request: BrokerRegistrationRequest, registered: Broker, channel: ControllerChannel) -> None:
    """Try once to update `registered`, the broker's registration in the metadata, with `request`."""
    request.log_dirs = list(registered.directories)  # only a heartbeat moves the leaderships off a failed one
    with suppress(ControllerUnavailable):
        await channel.call(request, TIMEOUT_S)
