"""Leader election: timeouts, pre-votes and votes.

    follower ──timeout──► pre-candidate ──a majority would──► candidate ──a majority does──► leader
        ▲                      │     ▲                          │  │                           │
        │                      │     └───────── timeout ────────┘  │                           │
        └──────────────────────┴───── a leader, a higher term ─────┴───────────────────────────┘

A leader needs the votes of a majority, and a committed entry is on a majority.  Any two majorities share a server.  That
server has the entry, and refuses its vote to a candidate whose log is behind its own.  So each leader has the entry.

Every election raises the term.  A partitioned server would return with a high term and depose a working leader.
So a server first asks who would vote for it in its term + 1.  This *pre-vote* changes nothing on any server.

Sources: the Raft paper [R] §5.2, §5.4.1, §6 (the lease); Ongaro's thesis [T] §4.2.3, §6.2, §9.6.
"""

from typing import TYPE_CHECKING

from raft.messages import Message, PreVoteReply, RequestPreVote, RequestVote, VoteReply
from raft.ready import Role

if TYPE_CHECKING:
    from raft.basic_node import BasicNode


# -- the election ---------------------------------------------------------------------------------------------------------


def run_for_election(node: BasicNode, *, transfer: bool = False) -> None:
    """Begin a new term, vote for this server, and ask the others for their votes ([R] Figure 2, candidates).

    transfer   the leader has asked this server to take over
    """
    node.adopt_term(node.term + 1)
    node.vote = node.id  # `count_own_vote` counts it once it is on disk
    node.become(Role.CANDIDATE)
    node.reset_election_timer()
    log = node.log
    for voter in node.membership.voters_except(node.id):
        node.send(RequestVote(node.id, voter, node.term, log.last_index, log.last_term, transfer))


def answer_vote(node: BasicNode, request: RequestVote) -> None:
    """Grant or refuse a vote ([R] Figure 2, RequestVote RPC).  `step` has dealt with lower and higher terms."""
    granted = deserves_vote(node, request, voted_for=node.vote)
    if granted:
        node.vote = request.sender
        # Reset only when granting.  Otherwise candidates that cannot win would keep the others from trying.
        node.reset_election_timer()
    node.send(VoteReply(node.id, request.sender, node.term, granted))


def deserves_vote(node: BasicNode, request: RequestVote | RequestPreVote, voted_for: int | None) -> bool:
    """Apply the rule for votes to a request.  `voted_for` is this server's vote in the term that the request names."""
    if not node.may_vote:  # it has lost its disk, and may have forgotten votes and entries (refill.py)
        return False
    # The candidate must have every entry that may be committed, so the rule compares the ends of the logs and not the
    # commit indexes ([R] §5.4.1).
    log = node.log
    return grants_vote(voted_for, request.sender, log.last_term, log.last_index, request.last_term, request.last_index)


def grants_vote(
    voted_for: int | None, candidate: int, my_last_term: int, my_last_index: int, last_term: int, last_index: int
) -> bool:
    """Return whether a server votes for a candidate whose log ends with an entry of `last_term` at `last_index`."""
    is_free = voted_for is None or voted_for == candidate
    # Tuples compare from the left: the later term wins, and the longer log only breaks a tie.
    is_up_to_date = (last_term, last_index) >= (my_last_term, my_last_index)
    return is_free and is_up_to_date


def count_vote(node: BasicNode, reply: VoteReply) -> None:
    """Count a vote of this term.  `step` has dropped late votes of earlier elections."""
    if reply.granted:
        win_if_majority(node, reply.sender)


def count_own_vote(node: BasicNode) -> None:
    """Count a candidate's own vote once it is durable.  So a server cannot lead a term and forget that in a crash."""
    if node.role is Role.CANDIDATE and node.term_is_durable:
        win_if_majority(node, node.id)


def win_if_majority(node: BasicNode, voter: int) -> None:
    """Record a vote, and become the leader if a majority has now voted for this server."""
    node.granted.add(voter)
    if node.membership.is_majority(node.granted):
        node.become_leader()


# -- the pre-vote before it -----------------------------------------------------------------------------------------------


def campaign(node: BasicNode, *, transfer: bool = False) -> None:
    """Try to become the leader, because the election timer has run out, or because the leader has asked for a `transfer`."""
    # A server whose removal is not committed yet may have entries that all others lack, so it still runs ([T] §4.2.2).
    # `is_majority` then ignores its own vote.
    if node.role is Role.LEADER or not node.log.may_be_voter(node.id):
        return
    if not node.may_vote:  # it has lost its disk, so it only forgets the silent leader
        node.become_follower(leader=None)
    elif transfer:  # this needs no pre-vote
        run_for_election(node, transfer=True)
    else:
        start_pre_vote(node)


def start_pre_vote(node: BasicNode) -> None:
    """Start a pre-vote, which changes no persistent state on any server."""
    node.become(Role.PRE_CANDIDATE)
    node.reset_election_timer()
    node.granted = {node.id}
    if node.membership.is_majority(node.granted):  # this server is the only voter
        run_for_election(node)
        return
    log = node.log
    for voter in node.membership.voters_except(node.id):
        node.send(RequestPreVote(node.id, voter, node.term + 1, log.last_index, log.last_term))


def answer_pre_vote(node: BasicNode, request: RequestPreVote) -> None:
    """Answer whether this server would vote for the sender.  No timer is reset and no vote used, so many may get a yes."""
    granted = request.term > node.term and deserves_vote(node, request, voted_for=None)
    term = request.term if granted else node.term  # a refusal shows the sender if its term is behind
    node.send(PreVoteReply(node.id, request.sender, term, granted))


def count_pre_vote(node: BasicNode, reply: PreVoteReply) -> None:
    """Count a pre-vote, and start the real election once a majority would vote for this server."""
    if reply.granted and reply.term == node.term + 1:
        node.granted.add(reply.sender)
        if node.membership.is_majority(node.granted):
            run_for_election(node)


# -- what protects a working leader ---------------------------------------------------------------------------------------


def speaks_of_a_future_term(message: Message) -> bool:
    """Return whether the message is part of a pre-vote, and names a term that has not begun.  Nobody adopts that term."""
    return isinstance(message, RequestPreVote) or (isinstance(message, PreVoteReply) and message.granted)


def protects_leader(node: BasicNode, request: RequestVote | RequestPreVote) -> bool:
    """Return whether a leader was heard within the minimum timeout.  If so, the request is dropped, whatever its term.

    This is called the leader's *lease* ([R] §6).  It needs CheckQuorum: a leader that hears from no majority steps down.
    """
    if isinstance(request, RequestVote) and request.transfer:  # the leader itself wants this election
        return False
    return node.leader is not None and node.election_elapsed < node.settings.election_ticks
