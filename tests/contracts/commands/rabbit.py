"""The rows of `mini rabbit`."""

from tests.contracts.commands.rows import Condition, Rows

SERVERS = ("rabbit",)
ROWS = Rows()
EXEMPT = {}


@ROWS.add("status", Condition.KILLED_BEFORE, in_ci=True)
def status_names_a_stopped_server(lab):
    lab("kill rabbit")
    assert lab.run("rabbit status").code == 1
