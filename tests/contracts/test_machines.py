"""A server works on a machine whose log cannot be written, whose folders cannot be synced, or that allows few open files.

The servers are real processes, and machines/imitation.py injects the errors, so no test needs root.
machines/NAME.py has these names.  Each one in capitals may be an `Exempt` instead.

    use             takes the server's fixture, and checks that a client is served
    LOG_FILE        the setting that names a file for the log
    FOLDER          like `use`, and makes the server write to its folder
    DESCRIPTORS     takes a `Machine`, and lets clients press the server against a hard limit of open files
    IDLE_SOCKETS    takes the fixture and `flood`.  It connects, calls `flood`, and then makes the server open many files
    PLANTED_BUGS    rows of a check's name, words of the complaint, and a change; a server need not have any
"""

import os
import select
import socket
from contextlib import ExitStack, suppress

import psutil
import pytest

from serving.reserved_files import STAYS_FULL_S
from tests.contracts.cases import Exempt
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.machines.machine import Machine
from tests.waiting import until

LINES_ARE_LOST = "The log loses lines while {} cannot be written: {}\n"
FILES_MAX = 256
SOCKETS_ARE_REFUSED = "New connections are closed"
LOOKS = 200
"""The log is open while a line is written, so one look at the open files is not enough."""


def case_of(row, name):
    return declared(row, name, "machines")


def closed_output(machine):
    """The reader of the standard output has gone.  The server says so once, serves, and exits with 0."""
    read_end, write_end = os.pipe()
    os.close(read_end)
    with open(write_end, "wb") as pipe, machine.running(output=pipe) as server:
        case_of(machine.row, "use")(server)
    assert machine.errors.read_text() == LINES_ARE_LOST.format("the standard output", "Broken pipe")


def deleted_log(machine):
    """Deleting the log frees its space, because the file is not kept open.  The next line creates it again."""
    log = machine.folder.resolve() / "server.log"
    with machine.running({case_of(machine.row, "LOG_FILE"): log}) as server:
        case_of(machine.row, "use")(server)
        process = psutil.Process(machine.process.pid)
        looks = (str(log) in [file.path for file in process.open_files()] for _ in range(LOOKS))
        assert not all(looks), "the server keeps its log open"
        log.unlink()
    assert log.read_text().endswith("Stopped\n")


def no_log_folder(machine):
    """The log's folder is removed.  The server says so once, serves, and exits with 0."""
    log = machine.folder / "logs" / "server.log"
    log.parent.mkdir()
    with machine.running({case_of(machine.row, "LOG_FILE"): log}) as server:
        log.parent.rename(machine.folder / "gone")
        case_of(machine.row, "use")(server)
    assert machine.errors.read_text() == LINES_ARE_LOST.format(log, "No such file or directory")


def no_folder_fsync(machine):
    """The server starts and writes, and warns once of what a power failure may lose."""
    with machine.running(syncs_folders=False) as server:
        case_of(machine.row, "FOLDER")(server)
    assert machine.output.read_text().count("may not survive a power failure") == 1


def few_descriptors(machine):
    case_of(machine.row, "DESCRIPTORS")(machine)


def stays_open(address):
    """Return whether a new connection outlasts the moment in which a server without room would close it."""
    with socket.create_connection(address) as probe:
        closed, _, _ = select.select([probe], [], [], STAYS_FULL_S)
    return not closed


def idle_sockets(machine):
    """Sockets that send nothing fill each port.  A client that came before is served, and a new one after they close."""
    with machine.running(files_max=FILES_MAX) as server:
        process = psutil.Process(machine.process.pid)
        ports = {each.laddr for each in process.net_connections() if each.status == psutil.CONN_LISTEN}

        def is_exhausted():
            """The loop has a spare descriptor that it frees now and then, and a server may have ended already."""
            return machine.process.poll() is not None or process.num_fds() >= FILES_MAX - 1

        with ExitStack() as sockets:

            def flood():
                for address in sorted(
                    ports, key=lambda address: address.port != server.port
                ):  # the clients' port first
                    for _ in range(FILES_MAX):
                        with suppress(ConnectionError):
                            sockets.enter_context(socket.create_connection(address))
                until(lambda: SOCKETS_ARE_REFUSED in machine.output.read_text() or is_exhausted())
                assert not is_exhausted(), "the sockets have taken all descriptors"

            case_of(machine.row, "IDLE_SOCKETS")(server, flood)
        until(lambda: stays_open((server.host, server.port)))
        case_of(machine.row, "use")(server)
    assert "Too many open files" not in machine.output.read_text()


CHECKS = {
    "closed output": (closed_output, "use"),
    "deleted log": (deleted_log, "LOG_FILE"),
    "no log folder": (no_log_folder, "LOG_FILE"),
    "no folder fsync": (no_folder_fsync, "FOLDER"),
    "few descriptors": (few_descriptors, "DESCRIPTORS"),
    "idle sockets": (idle_sockets, "IDLE_SOCKETS"),
}
"""Each check, with the name of the case that it needs."""

CASES = {
    f"{row.name}: {name}": (row, check)
    for row in ROWS
    for name, (check, needed) in CHECKS.items()
    if not isinstance(case_of(row, needed), Exempt)
}
BUGS = {
    f"{row.name}: {name}: {words}": (row, name, words, change)
    for row in ROWS
    for name, words, change in case_of(row, "PLANTED_BUGS") or ()
}


@each_server
def test_a_server_has_each_case_or_a_reason_why_not(row):
    missing = {needed for _, needed in CHECKS.values() if case_of(row, needed) is None}
    assert not missing, f"tests/contracts/machines/{row.name}.py must declare these"


def test_each_check_has_a_planted_bug():
    assert {name for _, name, _, _ in BUGS.values()} == set(CHECKS)


@pytest.mark.processes
@pytest.mark.parametrize(("row", "check"), CASES.values(), ids=CASES)
def test_a_server_works_on_another_machine(row, check, tmp_path):
    check(Machine(row, tmp_path))


@pytest.mark.processes
@pytest.mark.parametrize(("row", "name", "words", "change"), BUGS.values(), ids=BUGS)
def test_the_contract_catches_a_planted_bug(row, name, words, change, tmp_path):
    check, _ = CHECKS[name]
    with pytest.raises(AssertionError, match=words):
        check(Machine(row, tmp_path, [change]))
