"""Settings that let the server start, but do not do what their author expects.  The log says what to write instead."""

from collections.abc import Iterator

from minirabbit.settings.cluster_options import has_unprotected_links
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.versions import VERSIONS

LEAST = {
    "cluster_pause_after": (1000, "a member renews its lease only twice a second"),
    "frame_max": (4096, "AMQP lets no client agree to less"),
    "initial_frame_max": (512, "a client's login must fit into one frame"),
    "handshake_timeout": (100, "a login takes several round trips"),
}
"""The least value with which clients are served, and why.  A lower one is raised to it."""
DISTRIBUTION_PORT = 25672


def raise_to_least(settings: RabbitSettings) -> None:
    """Raise the values that cannot work, and keep their names in `settings.raised`."""
    settings.raised = []
    for name, (least, _) in LEAST.items():
        value = getattr(settings, name)
        if name == "frame_max":
            least = VERSIONS[settings.rabbitmq_version].frame_max_least if value else 0  # 0 means no limit
        if value < least:
            setattr(settings, name, least)
            settings.raised.append(name)


def notices(settings: RabbitSettings) -> Iterator[str]:
    """Yield the warnings that follow from the settings alone."""
    for name in settings.raised:
        _, reason = LEAST[name]
        yield f"{settings.where[name]}: {name} is raised to {getattr(settings, name)}, because {reason}"
    if has_unprotected_links(settings):
        yield (
            "Any user of this machine can pose as a member, and become an administrator without a password.  "
            "Give all members the same cluster_secret, in a rabbitmq.conf that only you can read"
        )

    formation = settings.cluster_formation
    listed = [name for key, name in formation.items() if key.startswith("classic_config.nodes.")]
    names = list(dict.fromkeys(listed))
    if not settings.cluster and (names or "peer_discovery_backend" in formation):
        yield f"cluster_formation has no effect, so this node is a broker of its own.  {_cluster_hint(names)}"


def _cluster_hint(names: list[str]) -> str:
    """Return how to start a cluster of the nodes that have these Erlang names, such as rabbit@host."""
    if len(names) not in (3, 5):
        return "A cluster has 3 or 5 fixed members: start each with --cluster NAME=HOST:PORT,... and its --node-name"
    members = []
    hosts: list[str] = []
    for name in names:
        _, _, host = name.rpartition("@")
        port = DISTRIBUTION_PORT + hosts.count(host)  # nodes on the same host need different ports
        hosts.append(host)
        members.append(f"{name}={host}:{port}")
    return (
        f"For a cluster, start each node with `--cluster {','.join(members)}`, "
        "its own name from that list as --node-name, and the same cluster_secret"
    )
