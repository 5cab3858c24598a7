"""The two rules that keep a committed entry safe, as functions of plain numbers.

An entry is committed only when a majority has it, and a leader needs the votes of a majority.  Any two majorities share
a server.  That server has the entry, and it refuses its vote to a candidate whose log is behind its own.

election.py and replication.py keep the state, and apply these rules.  Source: the Raft paper, Figure 2, §5.2 and §5.4.
"""


def grants_vote(
    voted_for: int | None, candidate: int, my_last_term: int, my_last_index: int, last_term: int, last_index: int
) -> bool:
    """Return whether a server votes for a candidate whose log ends with an entry of `last_term` at `last_index`."""
    is_free = voted_for is None or voted_for == candidate
    # Tuples compare from the left: the later term wins, and the longer log only breaks a tie.
    is_up_to_date = (last_term, last_index) >= (my_last_term, my_last_index)
    return is_free and is_up_to_date


def commit_index(match_indexes: list[int], committed: int, term_start: int) -> int:
    """Return a leader's new commit index.  `term_start` is the index of the first entry of its own term."""
    # Of five servers, for example, three have reached the third highest index.
    highest_first = sorted(match_indexes, reverse=True)
    on_a_majority = highest_first[len(match_indexes) // 2]
    # An entry of an earlier term can be overwritten even if a majority has it (Figure 8).
    # So it is only committed together with a later entry of the leader's own term.
    if on_a_majority > committed and on_a_majority >= term_start:
        return on_a_majority
    return committed
