"""The calls of earlier releases that no longer fit their function or class.  _calls.py, one folder up, serves them.

Each row of CALLS has a test that only such a call passes, and the name of its adapter in mini_infra/former/_calls.py.
"""

from collections.abc import Callable
from typing import Any

IsFormer = Callable[[tuple[Any, ...], dict[str, Any]], bool]


def _counts(number: int) -> IsFormer:
    """Recognise a call by the number of its arguments."""
    return lambda arguments, keywords: len(arguments) + len(keywords) == number


def _has(position: int, is_former: Callable[[Any], bool], keyword: str = "") -> IsFormer:
    """Recognise a call by the argument at one position, or by a keyword that only it has."""
    return lambda arguments, keywords: (
        is_former(arguments[position]) if len(arguments) > position else keyword in keywords
    )


def _is(kind: Any) -> Callable[[Any], bool]:
    return lambda value: isinstance(value, kind)


def _holds_names(values: Any) -> bool:
    return any(isinstance(value, str) for value in values)


CALLS: dict[str, dict[str, tuple[IsFormer, str]]] = {  # in the call of a class, position 0 is the new instance
    "lab.faults.redis.checker": {"History": (_has(15, _is(list)), "history")},
    "lab.faults.redis.scenario": {"Plan": (_has(5, _is(tuple | list)), "plan")},
    "lab.up.members": {"Member": (_has(5, _is(bool)), "member")},
    "lab.up.servers": {"Server": (_has(10, _holds_names), "server")},
    "mini_infra.former.redis_host": {"ProcessFacts": (_has(3, _is(int)), "process_facts")},
    "minikafka.controller.configs": {
        "value_after": (_has(0, lambda state: hasattr(state, "image"), "state"), "value_after"),
    },
    "minikafka.handlers.metadata": {
        "describe": (_has(2, _is(str), "listener"), "describe"),
        "describe_partition": (_has(3, _is(str), "listener"), "describe_partition"),
    },
    "minikafka.handlers.refused_batches": {"failed": (_counts(5), "failed")},
    "minikafka.settings.addresses": {"parse_listener": (_counts(2), "parse_listener")},
    "miniredis.scripting.scripts": {"Script": (lambda _, keywords: "flags" in keywords, "script")},
    "serving.program": {"Process": (_has(3, _is(int | None)), "process")},
}

UNUSED_PARAMETERS: dict[str, dict[str, str]] = {
    "lb.health.probes": {"probe": "on_unreachable"},
    "lb.legs.dialling": {"dial": "on_accepted"},
}
"""The optional last parameters that coroutine functions have lost.  An adapter has the name of its function."""
