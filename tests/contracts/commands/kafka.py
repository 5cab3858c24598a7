"""The rows of `mini kafka`."""

from tests.contracts.commands.rows import Condition, Rows

SERVERS = ("kafka",)
ROWS = Rows()
EXEMPT = {}


@ROWS.add("status", Condition.KILLED_BEFORE, in_ci=True)
def status_names_a_stopped_server(lab):
    lab("kill kafka")
    assert lab.run("kafka status").code == 1
