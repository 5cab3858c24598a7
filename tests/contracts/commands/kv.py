"""The rows of `mini kv`."""

from tests.contracts.commands.rows import Condition, Rows

SERVERS = ("kv",)
ROWS = Rows()
EXEMPT = {}


@ROWS.add("status", Condition.KILLED_BEFORE, in_ci=True)
def status_names_a_stopped_server(lab):
    lab("kill kv")
    assert lab.run("kv status").code == 1
