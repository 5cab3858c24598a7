"""Records that cannot be read, for a moment or for good, on simulated nodes."""

from asyncio import sleep

import pytest

from chaos.kv.simulated_cluster import BUCKET
from chaos.redis.wire import ReplyError
from kvstore.repair.unreadable import RETRY_ROUNDS
from tests.contracts.subject import play
from tests.kvstore.rig import NO_HINTS, NO_TREES, WithHttp, ask, simulated

FIRST_FILE = "data/bitcask/00000001.data"
GIVEN_UP_S = RETRY_ROUNDS + 5


def fail_reads(rig, *names, fails=True):
    for name in names:
        rig.world.host(name).disk.options.fails_reads = fails


def corrupt(rig, name, value=b"precious"):
    disk = rig.world.host(name).disk
    rotten = disk.read(FIRST_FILE).replace(value, value.upper())
    file = disk.open(FIRST_FILE, "w")
    file.append(rotten)
    file.fsync_now()


async def churn(rig, name="n1", times=20):
    for _ in range(times):
        await rig.call(name, "SET", "large", bytes(1000))
    await sleep(3)


async def own_values(rig, name):
    _, values = await rig.call(name, "KV.GET", "k", "LOCAL")
    return values


@pytest.mark.parametrize("seconds", [3, GIVEN_UP_S])
@pytest.mark.parametrize("count", [1, 3])
def test_a_read_error_on_all_nodes_is_an_error_for_the_client_and_loses_nothing(count, seconds):
    @simulated("--file-size 1kb", nodes=count)
    async def scenario(rig):
        await rig.call("n1", "SET", "k", "v")
        for _ in range(5):  # so that the merge is due during the error
            await rig.call("n1", "SET", "large", bytes(1000))
        fail_reads(rig, *rig.nodes)
        with pytest.raises(ReplyError, match="the copy of redis/k is unreadable"):
            await rig.call("n1", "GET", "k")
        await sleep(seconds)
        fail_reads(rig, *rig.nodes, fails=False)
        assert await rig.call("n1", "GET", "k") == b"v"

        await churn(rig)
        assert FIRST_FILE not in rig.files("n1")
        await rig.stop(*rig.nodes)
        await rig.do("start", *rig.nodes)
        assert [await own_values(rig, name) for name in rig.nodes] == count * [[b"v"]]

    scenario()


@simulated("--file-size 1kb", nodes=1)
async def test_the_merge_passes_a_file_with_a_corrupt_record_and_revives_nothing(rig):
    await rig.call("n1", "MSET", "k", "precious", "deleted", "v")
    await rig.call("n1", "SET", "large", bytes(5000))  # these dead bytes alone make the merge due
    corrupt(rig, "n1")
    await rig.call("n1", "DEL", "deleted")
    await rig.until(lambda: not rig.holders(b"deleted"))
    await churn(rig, times=100)
    store = rig.nodes["n1"].store
    assert (min(store.files), store.total_bytes < 12_000) == (1, True)
    merged = rig.total("files_merged")
    await sleep(GIVEN_UP_S)
    assert rig.total("files_merged") == merged

    await rig.stop("n1")
    await rig.do("start", "n1")
    assert await rig.listed("n1") == [b"k", b"large"]
    await rig.call("n1", "DEL", "k")
    await sleep(3)
    assert FIRST_FILE not in rig.files("n1")


@pytest.mark.parametrize(("command", "value"), [(["DEL", "k"], None), (["SET", "k", "again"], b"again")])
@pytest.mark.parametrize("count", [1, 2])
def test_the_only_copy_of_a_key_stays_corrupt_until_a_client_replaces_it(count, command, value):
    @simulated("--n-val 1", nodes=count)
    async def scenario(rig):
        await rig.call("n1", "SET", "k", "precious")
        [owner] = rig.holders()
        corrupt(rig, owner)
        requests_sent = next((name for name in rig.nodes if name != owner), owner)
        for _ in range(2):
            with pytest.raises(ReplyError, match="unreadable"):
                await rig.call(requests_sent, "GET", "k")
            await sleep(GIVEN_UP_S)
        await rig.call(requests_sent, *command)
        assert await rig.call(requests_sent, "GET", "k") == value

    scenario()


@simulated(nodes=1)
async def test_a_write_that_keeps_siblings_does_not_replace_an_unreadable_copy(rig):
    await rig.call("n1", "KV.PUT", "k", "v")
    fail_reads(rig, "n1")
    with pytest.raises(ReplyError, match="unreadable"):
        await rig.call("n1", "KV.PUT", "k", "sibling")


def test_over_http_an_unreadable_key_with_siblings_gets_503_until_it_is_deleted():
    async def scenario(subject):
        subject.options = "--allow-mult true"
        await subject.start()
        await ask("PUT")
        subject.world.host("n1").disk.options.fails_reads = True
        assert [(await ask(method))[0] for method in ("GET", "PUT", "DELETE")] == [503, 503, 204]
        subject.world.host("n1").disk.options.fails_reads = False
        assert (await ask("GET"))[0] == 404

    play(WithHttp, scenario)


@simulated("--accept-data-loss true", nodes=1)
async def test_the_only_copy_is_given_up_if_the_operator_accepts_that(rig):
    await rig.call("n1", "SET", "k", "precious")
    corrupt(rig, "n1")
    with pytest.raises(ReplyError, match="unreadable"):
        await rig.call("n1", "GET", "k")
    await sleep(GIVEN_UP_S)
    assert await rig.call("n1", "GET", "k") is None


@simulated(NO_TREES, nodes=3)
async def test_a_corrupt_copy_is_replaced_by_an_equal_one_at_once_although_a_member_is_down(rig):
    await rig.call("n1", "KV.PUT", "k", "precious", "W", 3)
    await rig.do("kill", "n3")
    corrupt(rig, "n1")
    with pytest.raises(ReplyError, match="unreadable"):
        await own_values(rig, "n1")
    await sleep(1.5)
    assert await own_values(rig, "n1") == [b"precious"]


@simulated(nodes=3)
async def test_corrupt_copies_that_no_member_has_are_replaced_by_the_newer_ones_of_the_others(rig):
    await rig.fill(40, b"precious")
    await rig.do("kill", "n3")
    await rig.fill(40, b"newer")
    await rig.do("start", "n3", then=0.1)
    corrupt(rig, "n3")
    await sleep(GIVEN_UP_S + 10)
    assert [(await rig.call("n3", "KV.GET", key, "LOCAL"))[1] for key in range(40)] == 40 * [[b"newer"]]


@simulated(NO_TREES, nodes=3)
async def test_an_owner_with_a_corrupt_copy_never_says_not_found_while_the_other_copy_is_down(rig):
    await rig.do("kill", "n3")
    await rig.call("n1", "SET", "k", "precious")
    await rig.do("kill", "n2")
    await rig.do("start", "n3")
    corrupt(rig, "n1")
    await rig.do("fill_disk", "n1")
    for _ in range(2):
        with pytest.raises(ReplyError, match="NOQUORUM"):
            await rig.call("n1", "GET", "k")
        await rig.do("free_disk", "n1", then=GIVEN_UP_S)
    await rig.do("start", "n2", then=GIVEN_UP_S)
    assert await own_values(rig, "n1") == [b"precious"]


@simulated("--request-timeout 1")
async def test_a_hint_that_was_unreadable_for_a_moment_does_not_revive_a_deleted_key(rig):
    first, _, third, fallback, _ = rig.order()
    await rig.do("kill", third)
    await rig.call(first, "SET", "k", "secret")
    await sleep(0.1)
    fail_reads(rig, fallback)
    with pytest.raises(ReplyError, match="unreadable"):
        await own_values(rig, fallback)
    fail_reads(rig, fallback, fails=False)
    await rig.do("start", third, then=5)
    await rig.call(first, "DEL", "k")
    await rig.until(lambda: not rig.holders())
    await rig.stop(fallback)
    await rig.do("start", fallback, then=5)
    assert rig.holders() == set()


@simulated("--n-val 1", NO_HINTS, nodes=2)
async def test_a_node_does_not_leave_without_a_copy_that_it_cannot_read(rig):
    await rig.call("n1", "SET", "k", "v")
    [owner] = rig.holders()
    [other] = rig.nodes.keys() - {owner}
    fail_reads(rig, owner)
    await rig.do("leave", owner, then=GIVEN_UP_S)
    assert rig.nodes[owner].replica.unreadable.keys() == {BUCKET + b"k"}
    fail_reads(rig, owner, fails=False)
    await rig.until(lambda: not rig.running(owner))
    assert await rig.call(other, "GET", "k") == b"v"
