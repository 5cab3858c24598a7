"""Which kinds of entry a member may write while others run an earlier release, as during a rolling upgrade.

A replica that cannot read an entry falls out of step: it numbers later queues differently, and messages reach the wrong
one.  So a new kind of entry needs a new format, and is written only when the latest join of every member names that format.

    format  release  its new kinds of entry      how its join shows the format
    2       0.4.0    join_whole                  it has none of the signs below
    3       0.5.0    import_batch, join_batch    it is a join_batch
    3       0.6.0                                its settings have `log_format`
    4       0.8.0    join_again, ROTATE          the same
    5       0.9.0    UPGRADE                     the same
    6       0.10.0                               the same
    7       0.17.0                               the same

Every release copies the settings of a join into its snapshots, so the format survives there too.  Only a member of 0.5.0
in a snapshot of 0.4.0 or 0.5.0 has no sign.  Until it joins again, it counts as 0.4.0.

`rabbitmq_version = 4.2` adds no kind of entry, but changes what the old ones do.  0.4.0 and 0.5.0 would replay them under the
rules of 3.13, so they are kept away.  A member with that setting says GUARDED_VERSION in its hellos, which they refuse.
Both ends of such a link give their folders GUARDED_FORMAT, which they refuse too, and say that version from then on.

A correction can change what the old entries do, too.  In SPARING_FORMAT, the length limit of a quorum queue spares the
messages that its consumers have room for.  In SIZES_FORMAT, it subtracts their real sizes instead of the average.  All
replicas must drop the same messages, also when they replay an old log.  So the log has a format of its own,
`Replica.log_format`.  The leader raises it with an UPGRADE when all members know it.

In BCC_FORMAT, a message keeps its header BCC, which earlier releases would show to consumers.  And a home may answer a
"get" with ASK_AGAIN, and any queue server a "publish" with QueueGone (commands.py), which they would misread.

An earlier release stops at an UPGRADE, but may overlook the format in a snapshot.  So it is kept away in the same manner: a
member that has applied the entry says a higher version in its hellos, and its snapshots cross only links of that version.

Source: RabbitMQ's feature flags and Kafka's `metadata.version` solve the same problem.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from minirabbit.definitions.catalog import Catalog
from minirabbit.definitions.document import BadDefinitions, Item
from minirabbit.definitions.policies import OPERATOR_POLICY, Policies, Policy, operator_policy_of
from minirabbit.definitions.transfer import policy_of

OLDEST_FORMAT = 2
BATCH_FORMAT = 3
REJOIN_FORMAT = 4
SPARING_FORMAT = 5
SIZES_FORMAT = 6
BCC_FORMAT = 7
LOG_FORMAT = BCC_FORMAT
"""The latest format that this version can apply."""


def may_batch(catalog: Catalog, items: Sequence[Item], older: Sequence[str]) -> bool:
    """Return whether an import of these valid entries is written as a batch, whose policies take effect together.

    older  the members that cannot apply a batch

    Without a batch, policies take effect one by one.  The first could drop messages that the second would keep, so this
    raises BadDefinitions if two of them concern the same queue.
    """
    policies = list(_policies(catalog, items))
    if len(policies) < 2:  # a batch would change nothing, and would prevent a downgrade
        return False
    if not older:
        return True

    changing = [(old, new) for old, new in policies if old != new]
    for host in catalog.virtual_hosts.values():
        of_host = [(old, new) for old, new in changing if new.vhost == host.name]
        for queue in host.queues.values():
            names = []
            for old, new in of_host:
                applied_before = old is not None and old.applies_to_queue(queue.name, queue.kind)
                if applied_before or new.applies_to_queue(queue.name, queue.kind):
                    names.append(new.name)
            if len(names) > 1:
                raise BadDefinitions(
                    f"the policies '{names[0]}' and '{names[1]}' both concern queue '{queue.name}', and "
                    f"{' and '.join(older)} may still run 0.4.0, which could drop messages between the two.  "
                    "Finish the upgrade first, or set these policies one by one"
                )
    return False


def _policies(catalog: Catalog, items: Sequence[Item]) -> Iterator[tuple[Policy | None, Policy]]:
    """Yield each policy and operator policy among the entries, after the one that it replaces."""
    for section, _, value in items:
        if section == "policies":
            yield _with_replaced(catalog.policies, policy_of(value))
        elif section == "parameters" and value["component"] == OPERATOR_POLICY:
            policy = operator_policy_of(value["vhost"], value["name"], value["value"])
            yield _with_replaced(catalog.operator_policies, policy)


def _with_replaced(policies: Policies, new: Policy) -> tuple[Policy | None, Policy]:
    replaced = next((old for old in policies.of(new.vhost) if old.name == new.name), None)
    return replaced, new
