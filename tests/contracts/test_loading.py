"""A server that loads its data obeys SIGTERM, and says in one line if its memory is too small."""

import sys
from contextlib import ExitStack

import pytest

from tests.waiting import until
from tooling.processes.child import Child, reserved_port

pytestmark = pytest.mark.processes

REPLACING = """
import sys, threading
from unittest.mock import patch
from cli.main import main
def hang(*arguments, **options):
    print("slow disk")
    threading.Event().wait()
def allocate(*arguments, **options):
    bytes(2**62)
with patch(sys.argv.pop(1), globals()[sys.argv.pop(1)]), patch("serving.program.CANCEL_START_S", 0.1):
    main()
"""
"""The command `mini`.  Its first arguments name a method that loads the data, and the function that replaces it."""

RABBIT = "rabbit start --port 0 --management-port 0 --dir {folder}"
MEMBERS = "a=127.0.0.1:{0},b=127.0.0.1:{1},c=127.0.0.1:{2}"
COMMANDS = {
    "kvstore.storage.bitcask.Bitcask._load_files": "kv start --http 0 --resp 0 --peer 0 --dir {folder}",
    "miniredis.persistence.restore.Restore.from_snapshot": "redis start --port {0} --dir {folder}",
    "minirabbit.store.message_log.MessageLog.recover": RABBIT,
    "minirabbit.cluster.home.Home.recover": RABBIT + " --node-name a --cluster " + MEMBERS,
    "minikafka.log.data_folders.DataFolders.load": (
        "kafka start --override log.dirs={folder} --override controller.quorum.voters=1@127.0.0.1:{0} "
        "--override listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{0}"
    ),
}


@pytest.fixture(params=COMMANDS)
def start(request, tmp_path):
    def start(replacement):
        (folder := tmp_path / "data").mkdir()
        words = COMMANDS[request.param].format(*(reserved_port(stack) for _ in range(3)), folder=folder).split()
        command = [sys.executable, "-u", "-c", REPLACING, request.param, replacement, *words]
        child = Child("server", command, tmp_path / "log")
        stack.callback(child.kill)
        child.start()
        return child

    with ExitStack() as stack:
        yield start


def test_sigterm_ends_a_load_that_blocks_the_loop(start):
    child = start("hang")
    child.wait_ready(lambda: "slow disk" in child.log.read_text(), 60)
    assert (child.stop(), "Stopped while starting" in child.log.read_text()) == (0, True)


def test_too_little_memory_ends_the_start_without_a_traceback(start):
    child = start("allocate")
    until(lambda: not child.running)
    log = child.log.read_text()
    assert (child.exit_code, "Out of memory" in log, "Traceback" in log) == (1, True, False), log
