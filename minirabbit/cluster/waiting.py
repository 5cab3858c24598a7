"""Why a member serves no clients, in words for the log and the management API."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minirabbit.cluster.member import Member


def waits_for(member: Member) -> str:
    """Return a sentence that says what a member waits for."""
    peers = {member.names[node]: peer for node, peer in member.peers.items()}
    log = member.log
    name = member.name

    emptied = [peer_name for peer_name, peer in peers.items() if not peer.may_vote]
    if not log.may_vote:
        emptied.append(name)
    is_majority_emptied = 2 * len(emptied) > len(member.names)
    was_bootstrapped = log.term or any(peer.term for peer in peers.values())
    if was_bootstrapped and member.leader is None and is_majority_emptied:
        return (
            f"{name} waits in vain: {' and '.join(sorted(emptied))} have lost their logs, so no leader can be elected.  "
            "Bring their folders back, or save the data of a surviving folder with `mini rabbit rescue`"
        )

    unlinked = []
    for peer_name, peer in peers.items():
        if not peer.is_linked:
            host, port = member.settings.cluster[peer_name]
            unlinked.append(f"{peer_name} at {host}:{port}")
    whom = "a majority" if log.may_vote else "all other members, because its folder is new"
    if member.leader == member.id or (member.leader is not None and member.has_joined):
        return (
            f"{name} waits for a majority to confirm its lease.  A disk or link may be too slow for cluster_pause_after"
        )
    if unlinked:
        return f"{name} waits for {whom}.  It has no link with {' and '.join(unlinked)}"
    if member.leader is None:
        return f"{name} waits for the election of a leader"
    return f"{name} waits until it has caught up with the leader {member.names[member.leader]}"
