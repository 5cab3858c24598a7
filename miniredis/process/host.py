"""The process around the engine, as far as commands may touch it: INFO, SHUTDOWN, CONFIG REWRITE, ACL LOAD and SAVE.

main.py installs the real host (machine.py).  `NoHost` has no process, and serves tests and simulation.
"""

from dataclasses import dataclass
from typing import Protocol


@dataclass(slots=True)
class ProcessFacts:
    """What does not change while the process lives."""

    system: str = "simulated"
    process_id: int = 0
    executable: str = ""
    config_file: str = ""
    system_memory: int = 0


@dataclass(slots=True)
class ProcessUse:
    """What the process uses now: memory, and the CPU seconds of itself, its ended children and its main thread."""

    resident_bytes: int = 0
    system_seconds: float = 0.0
    user_seconds: float = 0.0
    children_system_seconds: float = 0.0
    children_user_seconds: float = 0.0
    thread_system_seconds: float = 0.0
    thread_user_seconds: float = 0.0


@dataclass(frozen=True, slots=True)
class ShutdownOptions:
    """The options of a SHUTDOWN.  If `save` is None, a snapshot is saved if there are save points."""

    save: bool | None = None
    now: bool = False
    force: bool = False


class Host(Protocol):
    """What commands may ask of the process."""

    facts: ProcessFacts

    def use(self) -> ProcessUse: ...

    def shut_down(self, options: ShutdownOptions) -> bool:
        """End the process with these `options`.  Return False if a save failed and the server continues."""

    def stop_shutdown(self) -> bool:
        """Cancel a shutdown that the host itself delays, for SHUTDOWN ABORT.  Return False if there is none."""

    def rewrite_config(self) -> None:
        """Write the current settings to the configuration file.

        Raises OSError, or ValueError if the next start would refuse the file.
        """

    def read_acl_file(self) -> bytes:
        """Return the content of the file that `aclfile` names.  Raises OSError."""

    def write_acl_file(self, content: bytes) -> None:
        """Replace the file that `aclfile` names, atomically and durably.

        Raises OSError, or ValueError if the next start would refuse the file.
        """


class NoHost:
    """A host without a process and without a configuration file."""

    def __init__(self) -> None:
        self.facts = ProcessFacts()

    def use(self) -> ProcessUse:
        return ProcessUse()

    def shut_down(self, options: ShutdownOptions) -> bool:
        return False

    def stop_shutdown(self) -> bool:
        return False

    def rewrite_config(self) -> None:
        raise FileNotFoundError(2, "No such file or directory", "")

    def read_acl_file(self) -> bytes:
        raise FileNotFoundError(2, "No such file or directory", "")

    def write_acl_file(self, content: bytes) -> None:
        raise FileNotFoundError(2, "No such file or directory", "")
