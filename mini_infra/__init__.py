"""The name that an installed mini takes among the packages of a project.

    in the repository     in site-packages

    cli/                  mini_infra/__init__.py          this file
    miniredis/            mini_infra/parts/cli/
    ratelimit/            mini_infra/parts/miniredis/
    ...                   mini_infra/parts/ratelimit/ ...
    README.md, docs/      mini_infra/manual/              what `mini book` shows
                          zz_mini_infra.pth               puts `parts` on the path, behind everything else

Names like `cli`, `serving` and `ratelimit` are common.  A project's own `cli`, or PyPI's `ratelimit`, wins over ours and
keeps working, and `import miniredis` works where nobody else has that name.  bare_names.py sees to that.
The command `mini` does it the other way round: it puts `parts` first, so that it always runs its own modules.

Whoever needs our `ratelimit` beside another package of that name says `from mini_infra.ratelimit import Limiter`.
If both names are ours, they give one module: see prefixed_names.py.

The wheel is laid out by wheel_layout.py.
"""

import sys
from importlib import import_module
from pathlib import Path

PARTS = Path(__file__).parent / "parts"
"""Where our packages lie: in a checkout, beside this one."""
if not PARTS.is_dir():
    PARTS = PARTS.parent.parent

__path__.append(str(PARTS))  # `mini_infra.ratelimit` is the folder `ratelimit` there
import_module("mini_infra.prefixed_names").PrefixedNames.install()  # only now, because it needs PARTS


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
