"""The bugs that `mini simulate lb --bug NAME` plants in the balancer.  chaos/planted.py explains the columns."""

from dataclasses import replace
from typing import Any

from chaos.lb.simulated import drawn_plan, grpc_run, lb_run
from chaos.planted import Bug, Change
from lb.backend import Backend
from lb.balancing.ip_hash import IpHash
from lb.balancing.least_connections import LeastConnections
from lb.balancing.round_robin import RoundRobin
from lb.dispatch import Dispatch
from lb.health.checks import Health
from lb.health.ejection import Ejection
from lb.http2.backend_session import BackendSession
from lb.http2.forward import Http2Forward
from lb.l7.backend_connection import BackendConnection
from lb.l7.client_connection import ClientConnection
from lb.l7.exchange import Exchange
from lb.l7.forward import Forward
from lb.legs.leg import Leg
from lb.pool import Pool
from lb.retries import is_repeatable
from lb.server import Server
from ratelimit.idempotency.execution import Execution
from simulation.world import Scenario, World

USUAL: dict[str, Any] = {"rounds": 1, "rate": 30}


def under(fault: str, *behaviours: str, **fields: Any) -> Scenario[object]:
    """Return the scenario with one fault, with clients of these behaviours, and with these `fields` in its plan."""

    async def judge(world: World) -> None:
        plan = drawn_plan(world.random("plan"))
        await lb_run(world, replace(plan, faults=(fault,), behaviours=behaviours or ("plain",), **USUAL | fields))

    return judge


# fmt: off
BUGS = [
    # Retries
    Bug("retry-after-first-byte", "A request is retried although the client has got a part of the response.",
        Change(Forward.response_head, "self.repeatable = False", "pass"),
        verdict="a client got (a corrupt body|malformed bytes)", needs=under("break_off"), seed=1),
    Bug("post-retried", "A POST is retried although a backend may have executed it.",
        Change(is_repeatable, "method in IDEMPOTENT and ", ""),
        verdict="sent twice", needs=under("hang_up"), seed=2),
    Bug("no-retries", "No request is retried.",
        Change(Forward._spend_retry, "if not self.repeatable", "if True"),
        verdict="failed that should not", needs=under("hang_up"), seed=1),
    Bug("retry-loses-body", "A retry leaves out the part of the body that the first attempt has sent.",
        Change(Forward._continue_body, "if self._kept_body:", "if False:"),
        verdict="got a corrupt body", needs=under("hang_up", large=0.3), seed=13),
    Bug("idempotency-key-freed", "An idempotency key is released although its request may have been executed.",
        Change(Execution.abandon, "self._stop_renewing()", "self._stop_renewing()\nself._loop.create_task(self.fail())"),
        verdict="sent twice", needs=under("hang_up", "keyed"), seed=3),

    # Connections to backends
    Bug("abort-not-counted", "A request that its client has aborted still counts as active.",
        Change(Forward.request_abort, "self.release()", "self.backend = None\nself.release()"),
        verdict="every count is back at 0", needs=under("slow", "leaves"), seed=1),
    Bug("leftover-bytes-reused", "A connection with bytes behind its response is reused for the next client.",
        Change(BackendConnection._response_read, " and not self._reader.buffer", ""),
        verdict="answer to another request", needs=under("leftover"), seed=1),
    Bug("unread-body-reused", "A connection that has carried a body is reused for another client.",
        Change(BackendConnection.request_head, 'head.length != 0 or head.method == b"HEAD"', "False"),
        verdict="the body of one client reached another", needs=under("slow", rate=3), seed=1),
    Bug("abandoned-connection-reused", "A connection is reused while an abandoned request still waits for its response.",
        Change(BackendConnection.give_up, "self._forward = None", "return self._response_read(self._forward, self.now())"),
        verdict="answer to another request", needs=under("slow", "plain", "leaves", large=0), seed=2),
    Bug("no-backpressure", "The balancer reads on from a backend although the client is slow.",
        Change(BackendConnection.pause_response, "self.pause_reading(NO_CONSUMER)", "pass"),
        verdict="one connection buffers", needs=under("slow", "slow_reader"), seed=1),

    # Connections to clients
    Bug("broken-response-completed", "A response that broke off gets its last chunk, so it looks complete.",
        Change(ClientConnection.send_abort, "self._exchange = None",
               "if self._response_state is SENDING_CHUNKS:\n    return self.send_end(())\nself._exchange = None"),
        verdict="as if it were whole", needs=under("break_off"), seed=1),
    Bug("broken-response-no-reset", "A response without a length that broke off ends with a normal close.",
        Change(ClientConnection.send_abort, "self._response_state is SENDING_UNTIL_CLOSE or ", ""),
        verdict="as if it were whole", needs=under("break_off", "http10"), seed=1),
    Bug("half-close-ends-tunnel", "A half-close of a TCP connection ends both directions.",
        Change(Leg.half_closed, "pipe = self.reads_into", "return self.close()"),
        verdict="failed that should not", needs=under("slow", "tcp"), seed=1),
    Bug("slow-receiver-times-out", "A connection counts as idle while its buffer is still being sent.",
        Change(Leg.is_delivering, "self._unsent != before", "False"),
        verdict="a slow receiver", needs=under("slow_receiver", rate=3), seed=1),
    Bug("departure-unnoticed", "A client that has closed its connection is taken for a half-closed one.",
        Change(ClientConnection._check_disconnect, "if self.closing or", "if True or"),
        verdict="a client that had left", needs=under("departure", rate=3), seed=1),
    Bug("abort-not-passed-on", "A request goes on at its backend although its client has left.",
        Change(Exchange.client_left, "self.cancel_work()", "pass"),
        verdict="a client that had left", needs=under("departure", rate=3), seed=1),
    Bug("half-close-aborts", "A client that has half-closed its connection is taken for one that has left.",
        Change(ClientConnection._check_disconnect, "if self.closing or", "return self.abort()\nif self.closing or"),
        verdict="failed that should not", needs=under("slow", "half_close"), seed=1),
    Bug("stop-cuts-requests", "A graceful shutdown does not wait for the requests in flight.",
        Change(Server.stop, "clients.stop(self.settings.drain_seconds)", "clients.stop(0)"),
        verdict="failed that should not", needs=under("slow", "slow_reader", stops="one"), seed=1),

    # gRPC
    Bug("goaway-repeats-accepted-call", "The last call that a GOAWAY accepts is sent to another backend too.",
        Change(BackendSession._goaway_received, "stream.id > last_stream_id", "stream.id >= last_stream_id"),
        verdict="was executed twice", needs=grpc_run, seed=1),
    Bug("refused-call-lost", "A call that a backend has refused is treated like any failed POST.",
        Change(Http2Forward.attempt_refused, "not self._body_is_kept", "not self.repeatable"),
        verdict="was lost", needs=grpc_run, seed=1),

    # Health checks and ejection
    Bug("bad-request-ejects-all", "One bad request is blamed on every backend that it tries.",
        Change(Dispatch.suspect, "if self._has_blamed:", "if False:"),
        verdict="one bad request was blamed on", needs=under("bad_request", rate=3), seed=1),
    Bug("check-ends-no-ejection", "An ejected backend stays out although it passes its health check.",
        Change(Pool.checked, "ejection.since < began", "False"),
        verdict="still out after passing", needs=under("bad_request", rate=3), seed=1),
    Bug("suspicion-moves-sessions", "Sticky sessions leave a backend that is only suspected.",
        Change(Backend.is_suspected, "now < self.ejection.until", "False"),
        verdict="moved a session", needs=under("bad_request", rate=3), seed=1),
    Bug("no-ejection", "A backend that refuses connections is not ejected.",
        Change(Ejection.failed, "if now < self.until:", "if True:"),
        verdict="a killed backend got new requests", needs=under("kill"), seed=1),
    Bug("down-too-late", "A backend must fail four more health checks than the settings say.",
        Change(Health.record, "self.results, check.fall", "self.results, check.fall + 4"),
        verdict="a silent backend is down", needs=under("freeze"), seed=1),

    # The choice of a backend
    Bug("reload-forgets-backends", "A reload forgets the state of the backends.",
        Change(Pool._set_members, "old = self.backends", "old = {}"),
        verdict="a drained backend got new requests", needs=under("drain"), seed=1),
    Bug("standby-always-serves", "The standby gets requests although the primaries are up.",
        Change(Pool.tier, "return left", "return left + self._tiers[1]"),
        verdict="the standby got a request", needs=under("slow", rate=3), seed=1),
    Bug("standby-never-serves", "The standby gets no requests although all primaries are down.",
        Change(Pool._tiers_by_health, "[primaries, standbys, ejected, new]", "[primaries, [], [], new]"),
        verdict="no progress during kill_all", needs=under("kill_all", rate=3), seed=1),
    Bug("one-over-the-limit", "A backend gets one request more than its limit.",
        Change(Pool._with_room, "backend.active < self.capacity", "backend.active <= self.capacity"),
        verdict="is full", needs=under("slow", extras=("max_requests = 2",)), seed=1),
    Bug("turn-not-passed", "Round robin never passes the turn on, so one backend gets all requests.",
        Change(RoundRobin.choose, "self.turn += 1", "pass"),
        verdict="has just had its turn", needs=under("slow", rate=3), seed=1),
    Bug("finished-requests-count", "Least connections counts all requests so far instead of the active ones.",
        Change(LeastConnections.choose, "backend.active", "backend.requests"),
        verdict="lowest score", needs=under("slow", algorithms=("least_connections",)), seed=1),
    Bug("hash-over-healthy", "An address is hashed over the healthy backends, so one failure moves most clients.",
        Change(IpHash.choose, "self.table[position % len(self.table)]", "candidates[position % len(candidates)]"),
        verdict="not the backend of that key", needs=under("kill", algorithms=("ip_hash",)), seed=1),
]
# fmt: on
