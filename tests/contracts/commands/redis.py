"""The rows of `mini redis`."""

from tests.contracts.commands.rows import Condition, Rows

SERVERS = ("redis",)
ROWS = Rows()
EXEMPT = {}


@ROWS.add("status", Condition.KILLED_BEFORE, in_ci=True)
def status_names_a_stopped_server(lab):
    lab("kill redis")
    assert lab.run("redis status").code == 1
