"""`simulated`, which turns a coroutine into a test that runs under many seeds."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Coroutine, Iterable, Sequence
from functools import wraps
from typing import Any, NamedTuple

Test = Callable[..., Coroutine[Any, Any, object]]
TIMEOUT_S = 600
LONG_TIMEOUT_S = 7200


class Options(NamedTuple):
    """The arguments of `simulated`."""

    seeds: Sequence[int]
    timeout_s: float
    strict: bool
    long_outages: bool


def simulated(
    *, seeds: int | Iterable[int] = 20, timeout_s: float | None = None, strict: bool = True, long_outages: bool = False
) -> Callable[[Test], Callable[..., None]]:
    """Run `async def test_it(sim)` in a simulation, once for each seed, until one fails.

    seeds          how many seeds, counted from 0, or the seeds themselves
    timeout_s      a run fails if it is not over after so many virtual seconds: 600, or 7200 with long outages
    strict         fail if a `sim.faults()` block meets no fault in most seeds, if a host never gets going, or if a failed
                   check was caught; with False, those are only warnings, and hosts that listen get no early faults
    long_outages   let some faults last for minutes, and let TCP wait as long as it does on Linux
    """
    if timeout_s is None:
        timeout_s = LONG_TIMEOUT_S if long_outages else TIMEOUT_S
    numbers = list(range(seeds) if isinstance(seeds, int) else seeds)
    if not numbers or not all(isinstance(each, int) and each >= 0 for each in numbers):
        raise ValueError(f"seeds must be a count above 0, or whole numbers from 0 on, but it is {seeds!r}")
    if not timeout_s > 0:
        raise ValueError(f"timeout_s must be above 0, but it is {timeout_s!r}")
    options = Options(numbers, timeout_s, strict, long_outages)

    def decorate(test: Test) -> Callable[..., None]:
        signature = inspect.signature(test, annotation_format=Format.FORWARDREF)  # a type may not be imported
        if not inspect.iscoroutinefunction(test) or "sim" not in signature.parameters:
            raise TypeError(f"a simulated test has the form `async def {test.__name__}(sim)`")

        @wraps(test)
        def in_simulation(*args: object, _mini_simulate: Any, request: Any, **fixtures: object) -> None:
            __tracebackhide__ = True
            fixtures |= {"request": request} if "request" in signature.parameters else {}
            _mini_simulate(request, lambda sim: test(*args, sim=sim, **fixtures), options)

        # pytest reads the names of the fixtures that a function needs from its signature.
        kept = [each for name, each in signature.parameters.items() if name not in ("sim", "request")]
        ours = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in ("_mini_simulate", "request")]
        vars(in_simulation)["__signature__"] = inspect.Signature([*kept, *ours])
        return in_simulation

    return decorate
