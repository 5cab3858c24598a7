"""The dashboard's port and its secret address.

The dashboard can kill processes and read data, so its address holds a random token.  The address is printed, and it is kept
in a file that only its owner can read.  Each start of the lab makes a new token.

The HTTP server is imported when the first browser connects.  Until then, the dashboard costs the lab neither time nor memory.
"""

import asyncio
import secrets
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from importlib import import_module
from pathlib import Path

from lab.control import LOCK, Answer
from lab.events import Logs
from serving.taken_ports import check_port
from tooling.processes.whole_files import DISK_IS_FULL

PORT = 8400
ADDRESS_FILE = "page.url"

Act = Callable[..., Awaitable[Answer]]  # `Supervisor.act`


def address_of(data: Path) -> str | None:
    """Return the address of the dashboard of the lab in `data`, or None if it has none.  Raises PermissionError.

    The address is empty if a full disk had no room for it.
    """
    try:
        return (data / ADDRESS_FILE).read_text().strip()
    except FileNotFoundError:
        return None


def announcement(data: Path) -> str:
    """Return the lines that `mini up` prints after its summary, so that the address cannot be missed."""
    address = address_of(data)
    if address is None:
        return ""
    if not address:
        return "\n\nThe lab has no dashboard, because the disk was full.  Free some space, and start the lab again."
    return f"\n\nDashboard:  {address}"


@asynccontextmanager
async def serving_page(
    data: Path, act: Act, port: int | None = None, strict: bool = False, logs: Logs | None = None
) -> AsyncIterator[str]:
    """Serve the dashboard for the length of a block, and yield its address.  Raises OSError.

    If the port is taken, the next free one is used, unless a `port` is given and `strict` is true.
    The dashboard shows the events that `logs` has not read yet.  Without `logs`, it shows those since the lab's start time.
    """
    token = secrets.token_hex(16)
    file = data / ADDRESS_FILE
    with listen(PORT if port is None else port, strict and port is not None) as listening:
        address = f"http://127.0.0.1:{listening.getsockname()[1]}/{token}/"
        _write_address(file, address)
        written = address_of(data)
        serving = asyncio.create_task(_serve_on_first_connection(listening, token, data, act, logs))
        try:
            yield address
        finally:
            if address_of(data) == written:  # the folder may belong to another lab by now
                file.unlink(missing_ok=True)
            serving.cancel()
            with suppress(asyncio.CancelledError):
                await serving


def _write_address(file: Path, address: str) -> None:
    """Write the address into a private file.  On a full disk, the file stays empty.  Raises OSError."""
    file.unlink(missing_ok=True)  # a file that exists would keep its permissions
    try:
        file.touch(0o600, exist_ok=False)
        file.write_text(f"{address}\n")
    except OSError as error:
        if error.errno not in DISK_IS_FULL:  # the servers must run on a full disk, so that their data can be deleted
            raise


def listen(port: int, strict: bool) -> socket.socket:
    """Listen on the loopback.  If the port is taken, use the next free one, or raise OSError if `strict` is true."""
    if not strict:
        for other in range(port, min(port + 100, 65536)):
            with suppress(OSError):
                check_port("127.0.0.1", other)
                return socket.create_server(("127.0.0.1", other))
    check_port("127.0.0.1", port if strict else 0)
    return socket.create_server(("127.0.0.1", port if strict else 0))


async def _serve_on_first_connection(
    listening: socket.socket, token: str, data: Path, act: Act, logs: Logs | None
) -> None:
    loop = asyncio.get_running_loop()
    has_visitor = asyncio.Event()
    since = 0.0 if logs else (data / LOCK).stat().st_mtime  # the lab has written this file first
    loop.add_reader(listening, has_visitor.set)
    try:
        await has_visitor.wait()
    finally:
        loop.remove_reader(listening)
    routes = await asyncio.to_thread(import_module, "lab.dashboard.routes")  # the relays on this loop must not wait
    await routes.Page(token, data, act, since, logs).serve(listening)
