"""The command `mini`.  Start with main.py."""

from mini_infra.moved import FormerNames

FormerNames.install()
