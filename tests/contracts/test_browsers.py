"""Every admin and API port refuses a web page that has rebound its name or that sends a change from another site."""

from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

from lab.processes.child import free_port
from mini_infra.testing import Rabbit, RateLimiter
from tests.contracts.each_server import each_server, started

BROWSER = {"User-Agent": "Mozilla/5.0"}
APIS = {
    "rabbit": lambda server: (urlsplit(server.management_url).port, "/api/overview"),
    "kv": lambda server: (server.port, "/buckets?buckets=true"),
    "ratelimit": lambda server: (server.port, "/rules"),
}
"""The port and a path of the servers that have an API beside their admin port."""


def ask(port, method, path, headers, login="guest:guest"):
    with closing(HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        authorization = {"Authorization": f"Basic {b64encode(login.encode()).decode()}"}
        connection.request(method, path, headers=authorization | headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


@each_server
def test_a_foreign_page_is_refused_and_an_allowed_name_is_served(row):
    admin, api = free_port(), APIS.get(row.name)
    with started(row, {row.metrics_setting: admin, "allowed-hosts": "laptop.example"}) as server:
        for port, path in [(admin, "/metrics"), *([api(server)] if api else [])]:
            assert ask(port, "GET", path, BROWSER)[0] == 200
            assert ask(port, "GET", path, {**BROWSER, "Host": "laptop.example"})[0] == 200
            assert ask(port, "POST", path, {**BROWSER, "Origin": "http://other.example"})[0] == 403
            status, text = ask(port, "GET", path, {**BROWSER, "Host": "other.example"})
            assert status == 403 and "allowed-hosts" in text


def test_a_secret_login_works_under_any_name():
    with Rabbit({"default_user": "ann", "default_pass": "secret"}) as rabbit:
        port, behind_a_proxy = urlsplit(rabbit.management_url).port, {**BROWSER, "Host": "rabbit.example"}
        assert [ask(port, "GET", path, behind_a_proxy, "ann:secret")[0] for path in ("/", "/api/overview")] == [
            200,
            200,
        ]


def test_the_limiter_decides_about_the_requests_of_any_page():
    passed_on = {**BROWSER, "Host": "shop.example", "Origin": "http://other.example"}
    with RateLimiter() as limiter:
        assert ask(limiter.port, "GET", "/auth", passed_on)[0] == 200
        assert ask(limiter.port, "POST", "/check", passed_on)[0] == 400  # it has no body
