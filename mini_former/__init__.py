"""Keeps the names of earlier releases working, so that the present source need not mention them.

    keep_former_names(globals())      the last line of a module that has lost or renamed a name
    keep_former_modules(__name__)     a line in the `__init__.py` of a package whose modules have moved

The names are in tables/.  Nobody has to read this package to understand a server.
"""

from mini_former.attributes import former, keep_former_names
from mini_former.finder import keep_former_modules

__all__ = ["former", "keep_former_modules", "keep_former_names"]
