"""A function or class whose signature has changed still takes the calls of the release before that change."""

from collections.abc import Callable
from functools import wraps
from importlib import import_module
from typing import Any

from mini_former.finder import table_key
from mini_former.tables._calls import CALLS, IsFormer


def keep_former_calls(namespace: dict[str, Any]) -> None:
    """Attach an adapter to each function and class that the table lists for the module with these globals."""
    rows = CALLS.get(table_key(namespace["__name__"], CALLS), {})
    for name, (is_former, adapter) in rows.items():
        if isinstance(namespace[name], type):
            namespace[name].__init__ = _taking_both(namespace[name].__init__, is_former, adapter)
        else:
            namespace[name] = _taking_both(namespace[name], is_former, adapter)


def _taking_both(present: Callable[..., Any], is_former: IsFormer, adapter: str) -> Callable[..., Any]:
    @wraps(present)
    def call(*arguments: Any, **keywords: Any) -> Any:
        if not is_former(arguments, keywords):
            return present(*arguments, **keywords)
        adapters = import_module("mini_infra.former._calls")  # only now, because no server imports mini_infra
        return getattr(adapters, adapter)(present, *arguments, **keywords)

    return call
