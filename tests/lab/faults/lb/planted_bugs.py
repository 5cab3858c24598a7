"""A load balancer that is wrong in one place, to show that the simulation would have noticed.

Each bug replaces one method while a seed runs.  It gets the honest method as its first argument.
"""

from dataclasses import replace
from unittest.mock import patch

from lab.faults.lb.simulated import drawn_plan, lb_run
from lb.backend import Backend
from lb.balancing import IpHash, LeastConnections
from lb.dispatch import Dispatch
from lb.health.checks import Health
from lb.health.ejection import Ejection
from lb.l7.backend_connection import BackendConnection
from lb.l7.client_connection import ClientConnection
from lb.l7.forward import Forward
from lb.leg import Leg
from lb.pool import Pool
from ratelimit.idempotency.handler import Execution

BUGS = {}
"""For each name: the class, its method, the wrong method, words of the expected verdict, and what the plan must hold."""


def bug(owner, method, told, fault, habit="plain", **plan):
    def plant(wrong):
        BUGS[wrong.__name__] = owner, method, wrong, told, {"faults": (fault,), "habits": (habit,), **plan}
        return wrong

    return plant


async def judge_planted(world, name, planted=True):
    owner, method, wrong, _, needs = BUGS[name]
    honest = getattr(owner, method)
    plan = replace(drawn_plan(world.random("plan")), rounds=1, rate=30, extras=(), algorithms=("round_robin",))
    with patch.object(
        owner, method, (lambda *arguments, **named: wrong(honest, *arguments, **named)) if planted else honest
    ):
        await lb_run(world, replace(plan, **needs))


@bug(Forward, "answer_head", "a client got", "break_off")
def a_request_is_retried_after_the_first_byte(honest, self, head, body, now):
    repeatable = self.repeatable
    honest(self, head, body, now)
    self.repeatable = repeatable


@bug(Forward, "use", "sent twice", "hang_up")
def a_post_is_retried(honest, self, backend, now):
    self.repeatable = True
    honest(self, backend, now)


@bug(Forward, "_spend_retry", "failed that should not", "hang_up")
def nothing_is_retried(honest, self, now):
    return False


@bug(Forward, "connected", "got a damaged body", "freeze", large=0.3)
def a_retry_forgets_the_start_of_the_body(honest, self, connection, now):
    self._kept = b""
    honest(self, connection, now)


@bug(Forward, "request_abort", "every count is back at 0", "slow", "leaves")
def a_count_is_not_taken_back_after_an_abort(honest, self):
    self.backend = None
    honest(self)


@bug(BackendConnection, "_answer_read", "answer to another request", "leftover")
def leftover_bytes_go_to_the_next_client(honest, self, forward, now):
    leftover, self._reader.buffer = self._reader.buffer, b""
    honest(self, forward, now)
    self._reader.buffer = leftover


@bug(BackendConnection, "give_up", "answer to another request", "slow", habits=("plain", "leaves"), large=0)
def the_connection_of_an_abandoned_request_is_reused(honest, self):
    self._answer_read(self._forward, self.now())


@bug(ClientConnection, "send_abort", "as if it were whole", "break_off")
def a_broken_answer_gets_its_last_chunk(honest, self):
    self.send_end(()) if self._chunked else honest(self)


@bug(ClientConnection, "send_abort", "as if it were whole", "break_off", "http10")
def a_broken_answer_ends_without_a_reset(honest, self):
    self._unframed = False
    honest(self)


@bug(BackendConnection, "pause_answer", "one connection buffers", "slow", "slow_reader")
def a_slow_client_does_not_hold_the_backend(honest, self):
    pass


@bug(Leg, "half_closed", "failed that should not", "slow", "tcp")
def a_half_close_ends_both_directions(honest, self):
    self.close()


@bug(Leg, "is_delivering", "a slow receiver", "slow_receiver", rate=3)
def a_draining_buffer_is_taken_for_silence(honest, self):
    return False


@bug(Dispatch, "suspect", "one bad request was blamed on", "bad_request", rate=3)
def a_request_blames_every_backend_that_it_tries(honest, self, *arguments, **named):
    self._has_blamed = False
    honest(self, *arguments, **named)


@bug(Pool, "checked", "still out after passing", "bad_request", rate=3)
def a_passing_check_ends_no_ejection(honest, self, backend, trouble, now, began):
    honest(self, backend, trouble, now, -1e9)


@bug(Backend, "is_suspected", "moved a session", "bad_request", rate=3)
def a_suspicion_moves_sessions(honest, self, now):
    return False


@bug(ClientConnection, "_look_for_departure", "a client that had left", "departure", rate=3)
def a_closed_client_is_taken_for_a_half_closed_one(honest, self, seconds):
    pass


@bug(ClientConnection, "_look_for_departure", "failed that should not", "slow", "half_close")
def a_half_closed_client_is_taken_for_a_closed_one(honest, self, seconds):
    self.abort()


@bug(Ejection, "failed", "a killed backend got new requests", "kill")
def a_refused_connection_ejects_nobody(honest, self, settings, now):
    return False


@bug(Health, "record", "a silent backend is down", "freeze")
def checks_need_too_many_failures(honest, self, passed, check):
    return honest(self, passed, replace(check, fall=check.fall + 4))


@bug(Pool, "configure", "a drained backend got new requests", "drain")
def a_reload_forgets_the_state_of_backends(honest, self, *arguments):
    self.backends = {}
    honest(self, *arguments)


@bug(Pool, "tier", "the standby got a request", "slow", rate=3)
def the_standby_serves_beside_the_primaries(honest, self, tried, now):
    return honest(self, tried, now) + self._tiers[1]


@bug(Pool, "_with_room", "is full", "slow", extras=("max_requests = 2",))
def a_full_backend_takes_one_more(honest, self, tier):
    return [backend for backend in tier if backend.active <= self.capacity]


@bug(LeastConnections, "choose", "lowest score", "slow", algorithms=("least_connections",))
def least_connections_counts_finished_requests(honest, self, candidates, key, now):
    return min(candidates, key=lambda backend: backend.requests)


@bug(IpHash, "choose", "not the backend of that key", "kill", algorithms=("ip_hash",))
def a_key_is_hashed_over_the_healthy_backends(honest, self, candidates, key, now):
    self.table = candidates
    return honest(self, candidates, key, now)


@bug(Execution, "abandon", "sent twice", "hang_up", "keyed")
def a_key_is_freed_though_its_request_may_have_been_executed(honest, self):
    honest(self)
    self._loop.create_task(self.fail())
