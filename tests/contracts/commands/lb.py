"""The rows of `mini lb`."""

from tests.contracts.commands.rows import Condition, Rows

SERVERS = ("lb",)
ROWS = Rows()
EXEMPT = {}


@ROWS.add("status", Condition.KILLED_BEFORE, in_ci=True)
def status_names_a_stopped_server(lab):
    lab("kill lb")
    assert lab.run("lb status").code == 1
