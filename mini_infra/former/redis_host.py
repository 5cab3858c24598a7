"""The `ProcessFacts` of `miniredis.host`, with two fields that release 0.1.0 had.  The server does not read them."""

from dataclasses import dataclass

from mini_former import keep_former_names
from miniredis.process import host


@dataclass(slots=True, kw_only=True)
class ProcessFacts(host.ProcessFacts):
    port: int = 0
    listeners: tuple[str, ...] = ()


keep_former_names(globals())
