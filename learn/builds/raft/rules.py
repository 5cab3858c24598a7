"""The rules that a report can name.  Figures and sections are those of the Raft paper."""

from enum import StrEnum


class Rule(StrEnum):
    RUNNING = "The program runs until its stdin ends."
    ANSWER = "The program answers each line of stdin with one line of stdout."
    FORMAT = "An answer is one JSON object, with the fields that the tasks name."
    DETERMINISM = "The answers depend only on the lines since the last start."

    TERM = "A node adopts any higher term that it sees, and its messages carry its current term (§5.1)."
    REPLY = "Each request of another node gets one reply, in the same step (Figure 2)."
    OLD_TERM = "A node refuses a request from an earlier term (§5.1)."
    CANDIDATE = "At its election timeout, a node that does not lead asks all others for their votes (§5.2)."
    ONE_VOTE = "Election Safety: a node votes for at most one candidate in a term (§5.2)."
    UP_TO_DATE = "Leader Completeness: a candidate whose log is behind the voter's gets no vote (§5.4.1)."
    GRANT = "A candidate whose log is not behind gets the vote, unless another candidate has it (Figure 2)."
    LAST_ENTRY = "A candidate names the index and the term of its last entry (§5.4.1)."
    TIMER = "A follower resets its election timer exactly when it grants a vote or hears from its leader (Figure 2)."
    MAJORITY = "Election Safety: a node leads only with the votes of a majority in its current term (§5.2)."
    HEARTBEAT = "A leader sends to all followers when it has won, and at each heartbeat timeout (§5.2)."

    APPEND_ONLY = "Leader Append-Only: a leader only adds entries to its log, and they have its own term (§5.3)."
    OWN_LOG = "A leader sends a part of its saved log, with the index and term of the entry before it (§5.3)."
    LOG_MATCHING = "Log Matching: a follower accepts entries exactly if it has the entry before them (§5.3)."
    MERGE = "A follower saves the entries that it accepts, and removes its own only from a conflict on (§5.3)."
    MATCH_INDEX = "A follower acknowledges what the message has proved to match the leader's log (§5.3)."
    COMMIT = "An entry is committed only when a majority has acknowledged it in the leader's term (§5.3)."
    FIGURE_8 = "A leader commits an entry of an earlier term only together with one of its own (§5.4.2, Figure 8)."
    APPLY_COMMITTED = "State Machine Safety: a node applies only committed entries (§5.4.3)."
    APPLY_IN_ORDER = "A node applies each entry once, in the order of the log (Figure 2)."
    DURABLE = "A node saves its term and its vote in the step that changes them (Figure 2, persistent state)."
    SNAPSHOT = "A snapshot stands for the applied entries, and the log keeps those after it (§7)."
    OLD_SNAPSHOT = "A snapshot never replaces a later one (§7)."

    NOT_LEADER = "A node that does not lead refuses a client's request (§8)."
    CLIENT_REPLY = "A request is answered at most once, by the node that has got it."
    ACKNOWLEDGE = "A write is acknowledged only when it is committed (§5.3)."
    RESULT = "A result is what the committed commands give, in the order of the log (§2)."
    EXACTLY_ONCE = "A retried write is applied once, and gets its first result again (§8)."
    LINEARIZABLE = "Linearizability: a read shows each write that a client had seen before the read began (§8)."
    PROGRESS = "Liveness: while a majority is connected and no message is lost, the cluster makes progress (§2)."
    QUIET = "Liveness: without a new timeout or request, the messages come to an end."


class Violation(Exception):
    """A node has broken a rule.  `problem` says how, in whole sentences."""

    def __init__(self, rule: Rule, problem: str, node: int | None = None) -> None:
        super().__init__(problem)
        self.rule = rule
        self.problem = problem
        self.node = node  # None means the node of the last step
