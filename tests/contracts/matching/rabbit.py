"""RabbitMQ's matchers.  Names and routing keys have at most 255 bytes.

Policies and permissions are a user's regular expressions, and so exempt.  Their worst kind is tried all the same.
"""

from chaos.planted import Change
from minirabbit.errors import PreconditionFailed
from minirabbit.queues.expiration import parse_expiration
from serving.regex import patterns
from tests.contracts.matching.cases import Matcher, filled
from tests.minirabbit.routing.rig import matching, tree_of

MATCHERS = {
    "a topic binding": Matcher(lambda key: matching(tree_of("#.a.#.*.#.a.#.b"), key), filled(255, "a", ".a"), set()),
    "empty words": Matcher(lambda key: matching(tree_of("#..#..#..#.b"), key), "." * 255, set()),
    "a policy or a permission": Matcher(
        lambda name: patterns.matches("^(a+)+$", name), filled(255, "", "a", "!"), False
    ),
    "an expiration": Matcher(parse_expiration, filled(255, "", "1", "x"), PreconditionFailed),
}
PLANTED_BUGS = {
    "a policy or a permission": Change(
        patterns.finder.__wrapped__, "_giving_up(by_position_sets, pattern)", "by_re.search"
    )
}
