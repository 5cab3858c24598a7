"""The lab runs the servers, breaks them, and measures them.  README.md is its tour."""

from mini_infra.moved import FormerNames

FormerNames.install()
