"""The checks of stages 6 to 8 of `mini build lb`, in which backends fail.

A balancer may have a circuit breaker.  So between planned failures, `Pool.reach` lets each backend succeed.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import cycle, pairwise
from statistics import median

from .cluster import LARGEST_BYTES, Cluster, Load, together
from .failure import Failure, NoReply, TimedOut, under_rule
from .lb_backends import BALANCER, Act, HttpBackend
from .lb_client import TIMEOUT_S, Pool, Request, tally
from .lb_shares import client_addresses, expect_homes, expect_least_busy, find_homes, missing_verdicts

# ---- Stage 6


def set_health(backend: HttpBackend, *statuses: int | None) -> None:
    """Let a backend answer its probes with these statuses in turn.  None means silence.  It still serves requests."""
    backend.health = cycle(statuses)
    answers = " and ".join(str(status or "silence") for status in statuses)
    if len(statuses) > 1:
        answers += " in turn"
    backend.become("healthy" if statuses == (200,) else "sick", f"let {{}} answer probes with {answers}")


async def during_probes(backend: HttpBackend, count: int, check: Callable[[], Awaitable[object]] | None = None) -> None:
    """Wait for so many more probes of a backend, and run the check after each."""

    async def expect_probe(number: int) -> None:
        if len(backend.probe_times_s) <= number:
            raise Failure(BALANCER, expected=f"GET /health at node {backend.node}, each second", received="no probe")

    for _ in range(count):
        await backend.cluster.eventually(partial(expect_probe, len(backend.probe_times_s)))
        if check:
            await asyncio.sleep(0.05)  # the balancer reads the response to its probe
            await check()


async def expect_out(pool: Pool, *backends: HttpBackend) -> None:
    """Expect that these backends get none of two rounds of requests."""
    served = await pool.spread(2 * pool.weights.total())
    for backend in backends:
        if backend.node in served:
            sent = f"{len(served)} requests, one after the other"
            raise Failure(BALANCER, sent=sent, expected=f"none at node {backend.node}", received=tally(served))


async def health_checks(cluster: Cluster) -> None:
    pool = Pool(cluster)
    flaky, failing, silent, steady = pool.shuffled()
    await pool.start()
    cluster.rule = "Each backend is probed with GET /health."
    await together(during_probes(backend, 1) for backend in pool.backends)

    # Backends leave the rotation.
    set_health(flaky, 500, 200)
    set_health(failing, 503)
    set_health(silent, None)
    steady.probe_times_s.clear()
    cluster.rule = "A backend stays in rotation unless two probes in a row fail."
    await during_probes(flaky, 3, partial(pool.reach, flaky, rounds=2))
    cluster.rule = "A backend whose probes get 503 leaves the rotation."
    await cluster.eventually(partial(expect_out, pool, failing))
    cluster.rule = "A backend that is out is still probed, and stays out unless two probes in a row pass."
    set_health(failing, 200, 500)
    await during_probes(failing, 3, partial(expect_out, pool, failing))
    cluster.rule = "A backend whose probes get no response leaves the rotation."
    await cluster.eventually(partial(expect_out, pool, silent))
    cluster.rule = "A silent backend does not delay the probes of the others."
    gaps_s = [later - earlier for earlier, later in pairwise(steady.probe_times_s)]
    if not gaps_s or median(gaps_s) > TIMEOUT_S - 0.5:
        times = ", ".join(f"{time_s:.1f} s" for time_s in steady.probe_times_s)
        raise Failure(BALANCER, expected=f"a probe of node {steady.node} each second", received=f"probes at {times}")

    # They return, and then all leave.
    cluster.rule = "A backend whose probes pass again returns to the rotation."
    set_health(failing, 200)
    await cluster.eventually(partial(pool.reach, failing))
    cluster.rule = "The backends in rotation get equal shares."
    await pool.expect_rounds(10, without=[silent])
    cluster.rule = "If no backend is in rotation, the client gets 503."
    steady.kill()
    set_health(flaky, 500)
    set_health(failing, 500)
    await cluster.eventually(partial(expect_unavailable, pool))
    steady.restart()
    for backend in flaky, failing, silent:
        set_health(backend, 200)
    await check_each_algorithm(pool)


async def expect_unavailable(pool: Pool) -> None:
    """Expect 503 for a whole round of requests."""
    for _ in pool.backends:
        await Request(pool).fails(503)


async def check_each_algorithm(pool: Pool) -> None:
    """Take a backend out of rotation under the other algorithms."""

    async def find_new_homes() -> dict[str, int]:
        found = await find_homes(pool, displaced)
        if victim.node in found.values():
            raise Failure(BALANCER, expected=f"no request at node {victim.node}", received=tally(found.values()))
        return found

    cluster = pool.cluster
    await pool.start("ip_hash")
    cluster.rule = "With ip_hash, the clients of a backend that leaves the rotation move, and no others."
    homes = await find_homes(pool, client_addresses(cluster))
    victim = next(backend for backend in pool.shuffled() if backend.node in homes.values())
    displaced = [address for address, node in homes.items() if node == victim.node]
    set_health(victim, 500)
    await expect_homes(pool, homes | await cluster.eventually(find_new_homes))
    cluster.rule = "With ip_hash, a backend that returns gets its clients back."
    set_health(victim, 200)
    await cluster.eventually(partial(expect_homes, pool, homes))

    set_health(victim, 500)
    await pool.start("least_connections")
    cluster.rule = "Least connections picks only backends in rotation."
    await cluster.eventually(partial(expect_out, pool, victim))
    await pool.start("weighted_round_robin", weights=cluster.random.sample([1, 2, 3, 5], 4))
    cluster.rule = "The backends in rotation get the shares of their weights."
    await cluster.eventually(partial(pool.expect_rounds, 5, without=[victim]))


# ---- Stage 7


async def retries(cluster: Cluster) -> None:
    pool = Pool(cluster)
    await check_refusals(pool)
    await pool.start()
    for act in Act.HANG_UP, Act.RESET:
        cluster.rule = "A GET, HEAD, PUT or DELETE that gets no response is sent to another backend, unchanged."
        for method in "GET", "HEAD", "PUT", "DELETE":
            await Request(pool, method, act).succeeds()
            await pool.reach(*pool.backends)
        await Request(pool, "PUT", act, act, size=LARGEST_BYTES).succeeds()
        cluster.rule = "A POST or PATCH that may have arrived is not sent again, and gets 502."
        for method in "POST", "PATCH":
            await Request(pool, method, act).fails(502)
            await pool.reach(*pool.backends)
    cluster.rule = "If each backend has failed once, the client gets 502."
    hang_ups = [Act.HANG_UP for _ in pool.backends]
    request = Request(pool, "GET", *hang_ups)
    reply = await request.fails(502)
    with under_rule("A GET is retried until each backend in rotation has been tried."):
        reply.expect(len(request.nodes) == len(pool.backends), "an attempt at each backend")
    cluster.rule = "An error that a backend has sent is passed on, and not retried."
    for status in 500, 502, 503:
        await pool.reach(*pool.backends)
        await Request(pool, status=status).succeeds()
    cluster.rule = "A response that breaks off never looks complete to the client."
    for method in "GET", "POST":
        await pool.reach(*pool.backends)
        await expect_no_half_response(Request(pool, method, Act.BREAK_OFF, size=70_000))
    await pool.reach(*pool.backends)
    sick, *others = pool.shuffled()
    set_health(sick, 500)  # it leaves the rotation during the timeouts
    await check_timeouts(pool)
    cluster.rule = "A backend whose probes fail leaves the rotation, and the others stay."
    await cluster.eventually(partial(expect_out, pool, sick))
    await pool.reach(*others)
    cluster.rule = "A retry does not go to a backend that is out of rotation."
    hang_ups = [Act.HANG_UP for _ in others]
    request = Request(pool, "GET", *hang_ups)
    reply = await request.send()
    reply.expect(sick.node not in request.nodes, f"no attempt at node {sick.node}")


async def check_refusals(pool: Pool) -> None:
    """Kill backends, and send requests before a health check can have noticed."""
    cluster = pool.cluster
    for layer in 7, 4:
        await pool.start(layer=layer)
        cluster.rule = "Without faults, each backend gets requests."
        await pool.reach(*pool.backends)
        cluster.rule = f"At layer {layer}, any request goes on to the next backend if its connection is refused."
        _survivor, *victims = pool.shuffled()
        for backend in victims:
            backend.kill()
        for method in "POST", "POST", "GET":
            await Request(pool, method).succeeds()
        for backend in victims:
            backend.restart()
    await check_counts_after_refusals(pool)
    cluster.rule = "At layer 4, a connection may be idle for longer than 3 s."
    await Request(pool, work_s=TIMEOUT_S + 0.3).succeeds()
    await pool.start("ip_hash")
    cluster.rule = "A retry goes to another backend, also with ip_hash."
    await Request(pool, "GET", Act.HANG_UP).succeeds()
    home = await Request(pool).succeeds()
    victim = pool.backends[home - 1]
    victim.kill()
    await Request(pool, "POST").succeeds()
    cluster.rule = "A POST that was first refused and then sent is not sent again."
    await Request(pool, "POST", Act.HANG_UP).fails(502)
    victim.restart()


async def check_counts_after_refusals(pool: Pool) -> None:
    """Let least connections meet dead backends at layer 4.  Stage 8 does that at layer 7."""
    cluster = pool.cluster
    await pool.start("least_connections", layer=4)
    cluster.rule = "At layer 4, idle backends share the connections, also with least_connections."
    await pool.reach(*pool.backends)
    cluster.rule = "A refused connection goes on to another backend, also with least_connections."
    victims = pool.shuffled()[:2]
    for backend in victims:
        backend.kill()
    await pool.spread(len(pool.backends))
    for backend in victims:
        backend.restart()
    cluster.rule = "At layer 4, a refused connection stops counting, and only once."
    # In an idle pool, a count that is too high starves its backend, and one that is too low starves all others.
    # That shows only when the victims are back, because a circuit breaker may keep them out for a while.
    await cluster.eventually(partial(pool.reach, *victims))
    await cluster.eventually(partial(pool.reach, *pool.backends))


async def expect_no_half_response(request: Request) -> None:
    """Expect the whole response of a retry, or 502, or a connection that ends too early."""
    try:
        reply = await request.send()
    except TimedOut:
        raise
    except NoReply:
        return
    request.expect_safe_attempts(reply)
    if reply.value.status != 502:
        request.expect_success(reply)


async def check_timeouts(pool: Pool) -> None:
    """Let three requests wait at the same time, and then judge each under its own rule."""

    async def expect_abandoned(request: Request) -> None:
        if not request.plan.attempts[0].is_abandoned:
            expected = f"the end of its connection to node {request.nodes[0]}"
            raise Failure(BALANCER, sent=request.message.summary(), expected=expected, received="an open connection")

    cluster = pool.cluster
    slow = Request(pool, "POST", work_s=TIMEOUT_S / 2)
    get = Request(pool, "GET", Act.STAY_SILENT)
    post = Request(pool, "POST", Act.STAY_SILENT)
    cluster.rule = "The balancer waits only 3 s for a silent backend."
    slow_reply, get_reply, post_reply = await together(request.send() for request in (slow, get, post))
    cluster.rule = "A backend may take 1.5 s for its response."
    slow.expect_success(slow_reply)
    cluster.rule = "After a timeout, a GET is sent to another backend."
    get.expect_success(get_reply)
    cluster.rule = "After a timeout, a POST is not sent again, and gets 504."
    post.expect_safe_attempts(post_reply)
    post_reply.expect(post_reply.value.status == 504, "504")
    cluster.rule = "After a timeout, the connection to the backend is closed."
    for request in get, post:
        await cluster.eventually(partial(expect_abandoned, request))


# ---- Stage 8


async def chaos(cluster: Cluster) -> str:
    async def send() -> None:
        method = random.choice(["GET", "PUT", "POST"])
        request = Request(pool, method, work_s=random.uniform(0, 0.1))
        events_before = len(cluster.events)
        reply = await request.send()
        # A backend that is killed may have accepted the connection, although it has not read the request.
        has_met_fault = len(cluster.events) > events_before or frozen.node in request.nodes
        is_failed_post = method == "POST" and has_met_fault and reply.value.status in (502, 504)
        is_timed_out_put = method == "PUT" and frozen.node in request.nodes and reply.value.status == 504
        if is_failed_post or is_timed_out_put:
            request.expect_safe_attempts(reply)
            counts["failed"] += 1
        else:
            request.expect_success(reply)
        counts["sent"] += 1

    pool = Pool(cluster)
    random = cluster.random_for("load")
    counts: Counter[str] = Counter()
    frozen, *killed = pool.shuffled()[:3]
    await pool.start("least_connections")
    cluster.rule = "While backends die, only a POST that may have reached one of them fails."
    async with Load(cluster, send, clients=12, despite=()) as load:
        for backend in killed:
            await load.progress(40)
            backend.kill()
            await load.progress(40)
            backend.restart()
        cluster.rule = "While a backend is frozen, only a POST or PUT that has reached it fails."
        frozen.become("frozen", "froze {}")
        await asyncio.sleep(TIMEOUT_S + 0.5)
        frozen.restart()
        await load.progress(40)
    cluster.rule = "After the faults, each backend is in rotation and has a count of 0, so each gets requests."
    await cluster.eventually(partial(pool.reach, *pool.backends))
    cluster.rule = "After the faults, the count of each backend's open requests is right."
    await cluster.eventually(partial(expect_least_busy, pool, releases=5))
    return missing_verdicts(pool) or f"{counts['failed']} of {counts['sent']} failed, and no POST ran twice"
