"""A function or class whose signature has changed still takes the calls of the release before that change."""

from collections.abc import Callable
from functools import wraps
from importlib import import_module
from inspect import Parameter, signature
from typing import Any

from mini_former.finder import table_key
from mini_former.tables._calls import CALLS, UNUSED_PARAMETERS, IsFormer


def keep_former_calls(namespace: dict[str, Any]) -> None:
    """Attach an adapter to each function and class that the tables list for the module with these globals."""
    rows = CALLS.get(table_key(namespace["__name__"], CALLS), {})
    for name, (is_former, adapter) in rows.items():
        if isinstance(namespace[name], type):
            namespace[name].__init__ = _taking_both(namespace[name].__init__, is_former, adapter)
        else:
            namespace[name] = _taking_both(namespace[name], is_former, adapter)

    unused = UNUSED_PARAMETERS.get(table_key(namespace["__name__"], UNUSED_PARAMETERS), {})
    for name, parameter in unused.items():
        namespace[name] = _taking_also(namespace[name], parameter)


def _taking_both(present: Callable[..., Any], is_former: IsFormer, adapter: str) -> Callable[..., Any]:
    @wraps(present)
    def call(*arguments: Any, **keywords: Any) -> Any:
        if not is_former(arguments, keywords):
            return present(*arguments, **keywords)
        adapters = import_module("mini_infra.former._calls")  # only now, because no server imports mini_infra
        return getattr(adapters, adapter)(present, *arguments, **keywords)

    return call


def _taking_also(present: Callable[..., Any], parameter: str) -> Callable[..., Any]:
    """Return the coroutine function `present` with one more parameter.  A call that passes it goes to the adapter."""
    known = signature(present).parameters

    def is_former(arguments: tuple[Any, ...], keywords: dict[str, Any]) -> bool:
        return len(arguments) > len(known) or parameter in keywords

    either = _taking_both(present, is_former, present.__name__)

    @wraps(present)
    async def call(*arguments: Any, **keywords: Any) -> Any:
        return await either(*arguments, **keywords)

    last = Parameter(parameter, Parameter.POSITIONAL_OR_KEYWORD, default=lambda: None)
    vars(call)["__signature__"] = signature(present).replace(parameters=[*known.values(), last])
    return call
