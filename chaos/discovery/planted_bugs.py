"""The bugs that `mini simulate discovery --bug NAME` plants.  chaos/planted.py explains the columns."""

from functools import partial
from typing import Any

from chaos.discovery.scenario import Plan
from chaos.discovery.simulated import discovery_run
from chaos.planted import Bug, Change
from lb.discovery.following import Discovery
from lb.discovery.heartbeats import keep_listed
from lb.discovery.leases import Leases
from lb.discovery.registry import Registry
from lb.pool import Pool
from simulation.world import Scenario


def under(fault: str, **fields: Any) -> Scenario[object]:
    """Return the scenario with one round of one fault, and with these `fields` in its plan."""
    return partial(discovery_run, plan=Plan((fault,), rounds=1, **fields))


# fmt: off
BUGS = [
    Bug("outage-empties-pool", "A registry that is down is taken for an empty one.",
        Change(Discovery._poll, "self.registry_errors[name] = str(error)", "self._leases[name] = Leases()"),
        verdict="no progress during", needs=under("freeze registry"), seed=1),
    Bug("no-grace", "Leases that have ended during an outage count as soon as the registry is back.",
        Change(Leases.update, "GRACE_LEASES * lease.seconds", "0"),
        verdict="was removed while the registry was down", needs=under("kill registry"), seed=1),
    Bug("missing-means-dead", "A backend is removed as soon as its entry is missing.",
        Change(Leases.update, "if requested_at >= ", "if address not in entries or requested_at >= "),
        verdict="although it sends heartbeats", needs=under("empty registry"), seed=2),
    Bug("entry-means-alive", "An entry renews its lease although its counter stands still.",
        Change(Leases._renew, " and entry.counter != lease.entry.counter", ""),
        verdict="is removed", needs=under("kill backend"), seed=1),
    Bug("readable-means-well", "A registry that refuses heartbeats counts as well, since it can be read.",
        Change(Discovery._poll, "await registry.delete(leases.obsolete(entries, requested_at))", "pass"),
        verdict="although it sends heartbeats", needs=under("full registry"), seed=1),
    Bug("no-last-heartbeat", "A backend that leaves does not end its lease.",
        Change(keep_listed, "if counter is not None:", "if False:"),
        verdict="is removed", needs=under("stop backend", lease_s=10), seed=1),
    Bug("goodbye-taken-for-silence", "After a restart of the registry, a backend's goodbye waits for the end of the grace.",
        Change(Leases._renew, "lease.listed = False", "pass"),
        verdict="is removed", needs=under("reload", lease_s=10, stops="each in turn"), seed=1),
    Bug("new-means-healthy", "A backend that joins the pool gets requests before it has passed a health check.",
        Change(Pool._set_members, "self._built_from is not None", "False"),
        verdict="a request has got 503", needs=under("kill backend", warm_up_s=3.0), seed=1),
    Bug("one-node-only", "After a failure the same node of the key-value store is asked again.",
        Change(Registry._call, "self._links.rotate(-1)", "pass"),
        verdict="is removed", needs=under("kill registry node", kv_nodes=3), seed=1),
]
# fmt: on
