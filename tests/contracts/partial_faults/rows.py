"""The partial faults of all servers, by name."""

import pkgutil
from importlib import import_module

from tests.contracts import partial_faults

FILES = {
    found.name: import_module(f"{partial_faults.__name__}.{found.name}")
    for found in pkgutil.iter_modules(partial_faults.__path__)
    if found.name not in ("frame", "rows", "__main__")
}
ROWS = {f"{file}: {row.name}": row for file, module in FILES.items() for row in module.ROWS}
