"""The entry point of the script `mini`, of `python -m mini_infra`, and of each server's `__main__.py`."""

import sys
from pathlib import Path

from mini_infra import PARTS


def main(arguments: list[str] | None = None) -> None:
    """Run the command `mini` with these arguments, or else with those of the process."""
    # Our hints name the program as it was started (tooling/terminal.py).  After `python -m`, they should name the script.
    if sys.argv[0].endswith("__main__.py"):
        script = Path(sys.executable).with_name("mini")
        if script.exists():
            sys.argv[0] = str(script)

    sys.path.insert(0, str(PARTS))
    from cli.main import main as command
    from cli.words import OWN_PROCESS

    command(arguments, prog_name="mini", obj=OWN_PROCESS)


if __name__ == "__main__":
    main()
