"""Programs may import a module by the name that it had before it moved."""

from importlib import import_module

import pytest

from mini_infra.moved import MOVED


@pytest.mark.parametrize(("former", "present"), MOVED.items())
def test_both_names_give_the_same_module(former, present):
    module = import_module(former)
    assert module is import_module(present) and module.__spec__.name == present
