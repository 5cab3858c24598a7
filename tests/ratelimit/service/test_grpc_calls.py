"""Calls that are cancelled or malformed, sent frame by frame.  The last test repeats them with other versions of grpclib."""

import asyncio
import os
import subprocess
import sys
import tomllib
from contextlib import asynccontextmanager
from importlib.metadata import version

import pytest
from grpclib.const import Status
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import PingAckReceived, StreamEnded
from packaging.requirements import Requirement

from mini_infra import PARTS
from ratelimit.service.envoy import METHOD
from tests.ratelimit.rig import live_service

RULES = '[[rules]]\nname = "all"\nlimit = "2 per hour"\n'
HEAD = {":method": "POST", ":scheme": "http", ":authority": "limiter", ":path": METHOD}
HEAD |= {"content-type": "application/grpc", "te": "trailers"}
FRAME_BYTES = 16 * 1024


class Caller:
    def __init__(self, reader, writer):
        self._reader = reader
        self._writer = writer
        self.codec = H2Connection(H2Configuration(header_encoding="ascii"))
        self.codec.initiate_connection()

    def begin(self, data, end_stream, metadata=()):
        stream = self.codec.get_next_available_stream_id()
        self.codec.send_headers(stream, [*HEAD.items(), *metadata])
        self.codec.send_data(stream, data, end_stream=end_stream)
        return stream

    async def events_until(self, kind):
        self._writer.write(self.codec.data_to_send())
        events = []
        while not any(isinstance(event, kind) for event in events):
            data = await self._reader.read(65536)
            assert data, "the service has closed the connection"
            events += self.codec.receive_data(data)
        return events

    async def ping(self):
        self.codec.ping(bytes(8))
        await self.events_until(PingAckReceived)

    async def status_of(self, data, metadata=()):
        self.begin(data, end_stream=True, metadata=metadata)
        events = await self.events_until(StreamEnded)
        fields = dict(field for event in events for field in getattr(event, "headers", ()))
        return Status(int(fields["grpc-status"]))


@asynccontextmanager
async def calling():
    async with live_service(RULES) as live:
        await live.server.start_grpc(0)
        reader, writer = await asyncio.open_connection(*live.server.addresses()[-1])
        try:
            caller = Caller(reader, writer)
            await caller.ping()  # the service has announced its window by then
            yield caller
        finally:
            writer.close()


async def test_more_cancelled_calls_than_the_window_holds_do_not_shut_it():
    """Each reset is in the same write as its call.  h2 raises FlowControlError if the window is used up."""
    async with calling() as caller:
        for _ in range(caller.codec.outbound_flow_control_window // FRAME_BYTES + 10):
            caller.codec.reset_stream(caller.begin(bytes(FRAME_BYTES), end_stream=False))
            await caller.ping()
        assert await caller.status_of(bytes(5)) is Status.OK


@pytest.mark.parametrize(
    ("data", "status"),
    [
        pytest.param(b"", Status.UNIMPLEMENTED, id="no message"),
        pytest.param(b"\1\0\0\0\1x", Status.UNIMPLEMENTED, id="compressed"),
        pytest.param(b"\0\0", Status.INVALID_ARGUMENT, id="half a length"),
        pytest.param(b"\0\0\0\0\2", Status.INVALID_ARGUMENT, id="only a length"),
        pytest.param(b"\0\0\0\0\2x", Status.INVALID_ARGUMENT, id="half a message"),
    ],
)
async def test_a_malformed_call_gets_its_status_and_logs_no_traceback(data, status, caplog):
    async with calling() as caller:
        assert await caller.status_of(data) is status
    assert [record for record in caplog.records if record.exc_info] == []


@pytest.mark.parametrize("field", [(b"tracestate", b"a=\xe9"), (b"trace-bin", b"\xe9"), (b"trace-bin", b"a")])
async def test_a_call_is_answered_whatever_bytes_its_metadata_has(field):
    async with calling() as caller:
        assert await caller.status_of(bytes(5), [field]) is Status.OK


def ends_of_the_range():
    """Return the lowest and the highest version of grpclib that pyproject.toml allows."""
    extras = tomllib.loads((PARTS / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    (requirement,) = extras["envoy"]
    bounds = {bound.operator: bound.version for bound in Requirement(requirement).specifier}
    return [bounds[">="], bounds["<="]]


@pytest.mark.processes
@pytest.mark.parametrize("end", [end for end in ends_of_the_range() if end != version("grpclib")])
def test_the_calls_work_at_the_other_end_of_the_allowed_versions(end, tmp_path):
    """This needs a package index."""
    install = ["-m", "pip", "install", "--quiet", "--no-deps", "--target", tmp_path, f"grpclib=={end}"]
    subprocess.run([sys.executable, *install], check=True, capture_output=True)
    tests = ["-m", "pytest", "-q", "-p", "no:cacheprovider", __file__, "-k", "not other_end"]
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    ended = subprocess.run([sys.executable, *tests], cwd=PARTS, env=environment, capture_output=True, text=True)
    assert ended.returncode == 0, ended.stdout
