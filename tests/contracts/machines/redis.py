"""miniredis on other machines."""

import redis

from chaos.planted import Change
from durable.real_disk import RealDisk
from serving.log_handlers import LogFile, StandardOutput, _LossyHandler
from serving.logs import start_logging
from tests.contracts.cases import Exempt


def use(server):
    """Write a key, and a snapshot.  SAVE logs a line, renames a file and syncs its folder."""
    with redis.Redis(port=server.port) as client:
        assert (client.set("key", "value"), client.save(), client.get("key")) == (True, True, b"value")


LOG_FILE = "logfile"
FOLDER = use
DESCRIPTORS = Exempt("it lowers maxclients to its limit, which tests/miniredis/process/test_machine.py checks")
IDLE_SOCKETS = Exempt("it lowers maxclients to its limit, and goes on if it cannot open a file")

PLANTED_BUGS = [
    ("closed output", "Traceback", Change(start_logging, "StandardOutput()", "logging.StreamHandler(os.sys.stdout)")),
    ("closed output", "exit code is 120", Change(StandardOutput._drop_unwritten, "self.flush()", "pass")),
    ("deleted log", "keeps its log open", Change(LogFile._swap_for_spare, "stat.S_ISREG", "stat.S_ISSOCK")),
    ("no log folder", "Traceback", Change(_LossyHandler.handleError, "not isinstance(error, OSError)", "True")),
    ("no folder fsync", "does not start", Change(RealDisk.fsync_dir, "error.errno not in _NO_FOLDER_FSYNC", "True")),
]
