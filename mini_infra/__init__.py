"""The name that an installed mini takes among the packages of a project.

    in the repository     in site-packages

    cli/                  mini_infra/__init__.py          this file
    miniredis/            mini_infra/parts/cli/
    ratelimit/            mini_infra/parts/miniredis/
    ...                   mini_infra/parts/ratelimit/ ...
    README.md, docs/      mini_infra/manual/              what `mini book` shows
                          zz_mini_infra.pth               puts `parts` on the path, behind everything else

Names like `serving` and `ratelimit` are common.  A project's own `serving`, or PyPI's `ratelimit`, wins over ours and
keeps working, and `import miniredis` works where nobody else has that name.  bare_names.py sees to that.
The command `mini` does it the other way round: it puts `parts` first, so that it always runs its own modules.
Only then can `cli`, `lab` and `bench` be imported.

Whoever needs our `ratelimit` beside another package of that name says `from mini_infra.ratelimit import Limiter`.
If both names are ours, they give one module: see prefixed_names.py.

The wheel is laid out by wheel_layout.py.
"""

from importlib import import_module
from pathlib import Path

PARTS = Path(__file__).parent / "parts"
"""Where our packages lie: in a checkout, beside this one."""
if not PARTS.is_dir():
    PARTS = PARTS.parent.parent

__path__.append(str(PARTS))  # `mini_infra.ratelimit` is the folder `ratelimit` there
import_module("mini_infra.prefixed_names").PrefixedNames.install()  # only now, because it needs PARTS
