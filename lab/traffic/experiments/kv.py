"""The experiments of the key-value store.  Both inject a network partition, with clients on both sides."""

from lab.traffic.client import Row
from lab.traffic.experiments import Experiment
from lab.traffic.harness import Harness
from lab.traffic.kv import CONFLICTS, QUORUM, KeyValueStore, beliefs_in
from lab.traffic.ledger import orders_in
from lab.traffic.snapshots import Holder, read_nodes

W = 2
CUT_S = 2


async def replicas(harness: Harness) -> list[Holder]:
    """Return the orders that each node has in any sibling of any cart, as an owner or as a fallback."""

    async def read(node: Row) -> Holder:
        async with harness.client(KeyValueStore) as store:
            carts = await store.carts(node, "local=true")
        return Holder(node["name"], "in its carts", {number for cart in carts for number in orders_in(cart.body)})

    return await read_nodes(harness.nodes(), read)


async def cut_in_two(harness: Harness) -> None:
    """Cut W nodes off from the others, so that each side can reach a sloppy quorum."""
    nodes = harness.nodes()
    await harness.do("cut", *(node["name"] for node in nodes[:W]))

    async def is_noticed() -> bool:
        async with harness.client(KeyValueStore) as store:
            return all(["dead" in beliefs_in(await store.status_of(node)).values() for node in nodes])

    await harness.until(is_noticed, "each side declares the other dead")
    await harness.hold(CUT_S, "Clients write the same carts on both sides of the network partition.")


FAULT = f"A network partition separates two nodes from the rest.  It heals {CUT_S} s after each side declares the other dead."
EXPERIMENTS = (
    Experiment(
        name="kv-siblings",
        title="Write during a network partition",
        question="Both sides add orders to the same carts.  How many acknowledged orders are lost?",
        setting=CONFLICTS,
        values=("last-write", "siblings"),
        fault=FAULT,
        play=cut_in_two,
        measure="lost",
        unit="acknowledged orders are lost silently",
        also=("siblings", "carts have siblings to merge"),
        holders=replicas,
        legend="Red orders end up lost: one side has them, and the other side's cart wins.  A node holds only some carts.",
        lesson="If the last write wins, the cart of one side replaces that of the other, and no error reports the loss.  "
        "With siblings, the store keeps both carts, and the next client merges them.",
        chapter="learn/4-dynamo.md#concurrent-writes-vector-clocks",
        seconds=12,
        nodes_min={"kv": 2 * W},
    ),
    Experiment(
        name="kv-quorum",
        title="Write without the owners",
        question="One side of a network partition has fewer than two of a cart's three owners.  "
        "How many attempts are refused with W=2?",
        setting=QUORUM,
        values=("strict", "sloppy"),
        fault=FAULT,
        play=cut_in_two,
        measure="refused",
        unit="attempts are refused",
        also=("siblings", "carts have siblings to merge"),
        holders=replicas,
        legend="Red orders are refused, and their clients retry.  A refused write can still reach a replica.",
        lesson="A strict quorum counts only owners, so the side with too few of them refuses the write.  "
        "A sloppy quorum also counts fallback nodes, which pass the write on later (hinted handoff).  "
        "The price is that both sides write the same cart, and so it gets siblings.",
        chapter="learn/4-dynamo.md#a-node-crashes-hinted-handoff",
        seconds=12,
        nodes_min={"kv": 2 * W},
    ),
)
