"""Leader election: timeouts, pre-votes and votes.

    follower ──timeout──► pre-candidate ──a majority would──► candidate ──a majority does──► leader
        ▲                      │     ▲                          │  │                           │
        │                      │     └───────── timeout ────────┘  │                           │
        └──────────────────────┴───── a leader, a higher term ─────┴───────────────────────────┘

Every election raises the term.  A partitioned server would return with a high term and depose a working leader.
So a server first asks who would vote for it in its term + 1.  This pre-vote changes nothing on any server.

A server that has heard from a leader within the minimum timeout does not answer at all, unless that leader asked for the
election.  This is called the leader's *lease*.  It needs CheckQuorum (node.py): a leader that hears from no majority steps
down.  Begin with `run_for_election` and `answer_vote`; rules.py says who gets a vote.

Sources: the Raft paper [R] §5.2, §5.4.1, §6 (the lease); Ongaro's thesis [T] §4.2.3, §6.2, §9.6.
"""

from typing import TYPE_CHECKING

from raft import rules
from raft.messages import PreVoteReply, RequestPreVote, RequestVote, VoteReply
from raft.ready import Role

if TYPE_CHECKING:
    from raft.node import Node


def campaign(node: Node, *, transfer: bool = False) -> None:
    """Start an election.  `transfer` means that the leader asked for it, so it needs no pre-vote.

    A server whose removal is in its log but not committed may have entries that all others lack.  So it still runs,
    without counting its own vote ([T] §4.2.2).
    """
    # A server has a voice if it is a voter in the committed configuration, or in any later one.
    if node.role is Role.LEADER or not node.log.gives_a_voice(node.id):
        return
    if not node.may_vote:  # a voter that may have lost its disk (refill.py) only forgets the silent leader
        node.become_follower(leader=None)
    elif transfer:
        run_for_election(node, transfer=True)
    else:
        start_pre_vote(node)


def start_pre_vote(node: Node) -> None:
    """Start a pre-vote, which changes no persistent state on any server."""
    node.become(Role.PRE_CANDIDATE)
    node.reset_election_timer()
    node.granted = {node.id}
    if node.membership.is_majority(node.granted):  # this server is the only voter
        run_for_election(node)
        return
    log = node.log
    for voter in node.other_voters():
        node.send(RequestPreVote(node.id, voter, node.term + 1, log.last_index, log.last_term))


def run_for_election(node: Node, *, transfer: bool = False) -> None:
    """Begin a new term, vote for this server, and ask the others for their votes ([R] Figure 2, candidates)."""
    node.adopt_term(node.term + 1)
    node.vote = node.id  # `count_own_vote` counts it once it is on disk
    node.become(Role.CANDIDATE)
    node.reset_election_timer()
    log = node.log
    for voter in node.other_voters():
        node.send(RequestVote(node.id, voter, node.term, log.last_index, log.last_term, transfer))


def protects_leader(node: Node, request: RequestVote | RequestPreVote) -> bool:
    """Return whether a live leader is known.  If so, the request is dropped before its term is looked at ([R] §6)."""
    if isinstance(request, RequestVote) and request.transfer:
        return False
    return node.leader is not None and node.election_elapsed < node.settings.election_ticks


def answer_pre_vote(node: Node, request: RequestPreVote) -> None:
    """Answer whether this server would vote for the sender.  No timer is reset and no vote used, so many may get a yes."""
    granted = request.term > node.term and deserves_vote(node, request, voted_for=None)
    term = request.term if granted else node.term  # a refusal shows the sender if its term is behind
    node.send(PreVoteReply(node.id, request.sender, term, granted))


def answer_vote(node: Node, request: RequestVote) -> None:
    """Grant or refuse a vote ([R] Figure 2, RequestVote RPC).  `Node.step` has dealt with lower and higher terms."""
    granted = deserves_vote(node, request, voted_for=node.vote)
    if granted:
        node.vote = request.sender
        # Reset only when granting.  Otherwise candidates that cannot win would keep the others from trying.
        node.reset_election_timer()
    node.send(VoteReply(node.id, request.sender, node.term, granted))


def deserves_vote(node: Node, request: RequestVote | RequestPreVote, voted_for: int | None) -> bool:
    """Apply the rule for votes to a request.  `voted_for` is this server's vote in the term that the request names."""
    # The candidate must have every entry that may be committed, so the rule compares the ends of the logs and not the
    # commit indexes ([R] §5.4.1).
    log = node.log
    return node.may_vote and rules.grants_vote(
        voted_for, request.sender, log.last_term, log.last_index, request.last_term, request.last_index
    )


def count_pre_vote(node: Node, reply: PreVoteReply) -> None:
    """Count a pre-vote, and start the real election once a majority would vote for this server."""
    if reply.granted and reply.term == node.term + 1:
        node.granted.add(reply.sender)
        if node.membership.is_majority(node.granted):
            run_for_election(node)


def count_vote(node: Node, reply: VoteReply) -> None:
    """Count a vote of this term.  `Node.step` has dropped late votes of earlier elections."""
    if reply.granted:
        win_if_majority(node, reply.sender)


def count_own_vote(node: Node) -> None:
    """Count a candidate's own vote once it is durable.  So a server cannot lead a term and forget that in a crash."""
    if node.role is Role.CANDIDATE and node.term_is_durable:
        win_if_majority(node, node.id)


def win_if_majority(node: Node, voter: int) -> None:
    """Record a vote, and become the leader if a majority has now voted for this server."""
    node.granted.add(voter)
    if node.membership.is_majority(node.granted):
        node.become_leader()
