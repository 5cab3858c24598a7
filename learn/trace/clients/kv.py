"""The clients of the traces of chapter 4."""

from tooling.status.kv import locate

from .traced_lab import DEADLINE_S, HOST, Lab

CART = "/buckets/carts/keys/alice"
TEXT = {"Content-Type": "text/plain"}


def _owners_of_cart(lab: Lab) -> list[str]:
    location = locate([f"{HOST}:{lab.ports['kv-1']}"], "carts", "alice", timeout_s=DEADLINE_S)
    assert location is not None
    return sorted(location["owners"])


async def _until_stored(lab: Lab, node: str, value: bytes) -> None:
    await lab.written(f"{node}/bitcask/*.data", value)


async def kv(lab: Lab) -> None:
    lab.http("kv-1", "GET", f"{CART}?r=all")  # this opens the connections between the owners
    lab.begin()
    lab.do("pause", "kv-3")  # a mere delay could be too short on a busy machine
    lab.http("kv-1", "PUT", CART, b"milk", TEXT)
    lab.do("resume", "kv-3")
    await _until_stored(lab, "kv-3", b"milk")


async def kv_siblings(lab: Lab) -> None:
    lab.http("kv-1", "PUT", CART, b"milk", TEXT)
    lab.begin()
    lab.http("kv-2", "PUT", CART, b"eggs", TEXT)
    both = lab.http("kv-1", "GET", CART, headers={"Accept": "multipart/mixed"})
    context = {"X-Riak-Vclock": both.headers["X-Riak-Vclock"]}
    lab.http("kv-1", "PUT", CART, b"milk and eggs", TEXT | context)


async def kv_gossip(lab: Lab) -> None:
    lab.begin()
    lab.do("kill", "kv-3")
    await lab.event("down")


async def kv_merkle(lab: Lab) -> None:
    for customer in ("alice", "bob", "carol"):
        lab.http("kv-1", "PUT", f"/buckets/carts/keys/{customer}", b"milk", TEXT)
    lab.do("stop", "kv-2")
    lab.http("kv-1", "PUT", f"{CART}?w=1", b"eggs", TEXT)
    lab.do("start", "kv-2")
    lab.begin()
    lab.http("kv-1", "POST", "/admin/repair")


async def kv_handoff(lab: Lab) -> None:
    owners = _owners_of_cart(lab)
    coordinator, _, victim = owners
    (fallback,) = lab.ports.keys() - owners
    lab.http(coordinator, "GET", CART)
    lab.begin()
    lab.do("kill", victim)
    await lab.event("down")
    lab.http(coordinator, "PUT", CART, b"milk", TEXT)
    await _until_stored(lab, fallback, b"milk")
    lab.do("start", victim)
    await lab.event("hint delivered")
