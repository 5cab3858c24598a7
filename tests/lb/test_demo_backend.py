"""A demo backend fails and recovers on request."""

import http.client
from contextlib import closing

import pytest

from tests.waiting import until
from tooling.processes.child import our_program
from tooling.processes.lb import accepts, distinct_ports, running


def ask(port, request):
    """Return the status of a request such as "GET /" on a new connection, and its Cache-Control."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request(*request.split())
        response = connection.getresponse()
        return response.status, response.getheader("Cache-Control")


@pytest.mark.processes
def test_one_backend_answers_500_between_fail_and_recover_but_stays_healthy(tmp_path):
    sick, other = distinct_ports(2)
    fine = (200, "no-store")
    error = (500, "no-store")
    steps = [
        (sick, "GET /fail", fine),
        (sick, "GET /", fine),
        (sick, "POST /fail", fine),
        (sick, "GET /", error),
        (sick, "GET /cached/a", error),
        (sick, "GET /recover", error),
        (sick, "GET /health", fine),
        (other, "GET /", fine),
        (sick, "POST /recover", fine),
        (sick, "GET /cached/a", (200, "max-age=5")),
    ]
    with running("demo", our_program("cli.main", "lb", "demo", str(sick), str(other)), tmp_path, sick):
        until(lambda: accepts(other))
        assert [(port, request, ask(port, request)) for port, request, _ in steps] == steps
