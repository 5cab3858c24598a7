"""The rows of `mini ratelimit`."""

from tests.contracts.commands.rows import Condition, Rows

SERVERS = ("ratelimit",)
ROWS = Rows()
EXEMPT = {}


@ROWS.add("status", Condition.KILLED_BEFORE, in_ci=True)
def status_names_a_stopped_server(lab):
    lab("kill ratelimit")
    assert lab.run("ratelimit status").code == 1
