"""The former names in lb.  __init__.py explains the three tables."""

MOVED: dict[str, str] = {
    "lb.acceptor": "lb.fast.acceptor",
    "lb.access_log": "lb.admin.access_log",
    "lb.cache.repeated_hits": "lb.fast.repeated_hits",
    "lb.client_leg": "lb.legs.client_leg",
    "lb.dialling": "lb.legs.dialling",
    "lb.l7.own_answers": "lb.l7.own_responses",
    "lb.l7.shortcut": "mini_infra.former.lb_shortcut",
    "lb.l7.sides": "lb.l7.interfaces",
    "lb.leg": "lb.legs.leg",
    "lb.response_times": "lb.health.response_times",
    "lb.stores": "lb.l7.stores",
    "lb.waiting": "lb.request_queue",
    "lb.wire.usual_heads": "lb.fast.usual_heads",
}

SPLIT: dict[str, tuple[str, ...]] = {}

NAMES: dict[str, dict[str, str]] = {
    "lb.backend": {"mini_infra.former.lb_names": "NO_ROUTE means_unreachable"},
    "lb.cache.step": {"lb.cache.step": "PATIENCE_SECONDS=COLLAPSE_TIMEOUT_SECONDS"},
    "lb.cache.variants": {"lb.cache.caches": "key_of"},
    "lb.config.pitfalls": {"ratelimit.config.pitfalls": "PATH_HABITS"},
    "lb.config.pools": {"lb.config.pools": "FixedAnswer=FixedResponse"},
    "lb.discovery": {"lb.discovery.file": "Backends BackendsFile logger read_backends"},
    "lb.fast.usual_heads": {"lb.fast.usual_heads": "usual_answer=usual_response USUAL_ANSWER=USUAL_RESPONSE"},
    "lb.http2.stream": {"lb.http2.stream": "CROWDED_BYTES=HIGH_WATER_BYTES CROWDED_PIECES=HIGH_WATER_PIECES"},
    "lb.l7.backend_connection": {"lb.l7.backend_connection": "INTERIM_ANSWERS_PER_TURN=INTERIM_RESPONSES_PER_TURN"},
    "lb.l7.own_responses": {"lb.l7.own_responses": "Answer=Response"},
    "lb.l7.interfaces": {"lb.l7.interfaces": "Answerer=Upstream Asker=Downstream Face=ClientSide"},
    "lb.pool": {"lb.pool": "Seeker=PoolRequest"},
    "lb.wire.heads": {"lb.wire.heads": "AnswerHead=ResponseHead"},
    "lb.wire.http1": {"lb.wire.http1": "parse_answer=parse_response encode_answer=encode_response"},
    "lb.wire.reader": {"lb.wire.reader": "answer_reader=response_reader"},
}
