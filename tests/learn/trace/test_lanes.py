"""Which lanes a trace has, and that the page scrolls to them."""

import os
import socket
import subprocess
import sys
from contextlib import closing

import pytest

from mini_infra.learn.trace.record import diallers
from mini_infra.learn.trace.show.text import open_rows
from tests.learn.trace.scripted import Script

DIAL = "import socket, sys; connection = socket.create_connection((sys.argv[1], sys.argv[2])); sys.stdin.read()"


def send(script, node, request, command_node=""):
    """Let a client or a command node send a request to `node`."""
    script.step(node, "accept", 9, 40009, 6379, text=command_node)
    script.step(node, "receive", 9, data=request)


def test_a_node_with_only_routine_is_left_out_unless_a_fault_hits_it():
    script = Script()
    script.ask(b"SET x 1\r\n", b"+OK\r\n")
    send(script, "idle", b"PING\r\n")
    send(script, "killed", b"PING\r\n")
    script.step("lab", "fault", text="Killed killed")
    script.step("lab", "state", text="killed", data=b"dead")
    page = script.page()
    assert page.diagram.lanes == ["client", "a", "killed"]
    assert "left out with their routine rows: idle." in page.html()


def test_a_command_node_has_its_own_lane_before_the_servers():
    script = Script()
    script.files["web-1.77.session"] = b""
    script.files["web-2.78.session"] = b""
    script.ask(b"SET x 1\r\n")
    send(script, "a", b"GET x\r\n", "web-1")
    script.step("lab", "ports", 9001, text="web-1")
    script.step("a", "dial", 8, 40008, 9001)
    script.step("a", "send", 8, data=b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
    diagram = script.page().diagram
    assert diagram.lanes == ["client", "web-1", "a"]
    arrows = [(row.source, row.target, row.is_lost) for row in open_rows(diagram.rows)]
    assert arrows == [("client", "a", False), ("web-1", "a", False), ("a", "web-1", False)]


@pytest.mark.processes
@pytest.mark.parametrize("asks_kernel", [True, False], ids=["sock_diag", "psutil"])
def test_a_connection_is_traced_back_to_a_child_of_its_command_node(monkeypatch, asks_kernel):
    if not asks_kernel:
        monkeypatch.setattr("serving.system.socket_inode", lambda *_: None)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        host, port = listener.getsockname()
        command = ["sh", "-c", '"$@"; true', "sh", sys.executable, "-S", "-c", DIAL, host, str(port)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as node:
            sessions = {os.getsid(node.pid): "worker"}
            with listener.accept()[0] as accepted:
                assert diallers.command_node_at(accepted, sessions) == "worker"
            with socket.create_connection((host, port)), listener.accept()[0] as accepted:
                assert diallers.command_node_at(accepted, sessions) == ""


@pytest.mark.page
def test_the_page_scrolls_to_the_lanes_of_the_selected_row(tmp_path):
    from playwright.sync_api import expect, sync_playwright

    from tests.page.chromium import LAUNCH

    script = Script()
    for number in range(10, 30):
        script.step(f"node-{number}", "event", text=f"event {number}")
    script.step("node-28", "dial", 1, 40001, 5000)
    script.step("node-29", "accept", 1, 40001, 5000)
    script.step("node-28", "send", 1, data=b"SET far away\r\n")
    script.step("node-29", "receive", 1, data=b"SET far away\r\n")
    file = tmp_path / "trace.html"
    file.write_text(script.page().html())

    with sync_playwright() as playwright, closing(playwright.chromium.launch(**LAUNCH)) as browser:
        page = browser.new_page(viewport={"width": 1366, "height": 600})
        page.goto(file.as_uri())
        for query, lanes in [("far", ["node-28", "node-29"]), ("event 10", ["node-10"])]:
            page.fill("#search", query)
            expect(page.locator(".seq-row[aria-current] span")).to_be_in_viewport(ratio=0.95)
            for lane in lanes:
                expect(page.locator(".seq-head b", has_text=lane)).to_be_in_viewport(ratio=0.9)
