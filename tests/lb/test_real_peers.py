"""The program between clients and backends that were not written here."""

import signal
import subprocess
from contextlib import ExitStack

import httpx
import pika
import pytest
from websockets.sync.client import connect

from tests.lb.real_peers import DATA, curl, output_of, running_site
from tests.waiting import until
from tooling.processes.child import our_program
from tooling.processes.kafka import kafka_answers
from tooling.processes.lb import (
    admin_call,
    distinct_ports,
    haproxy_command,
    running,
)
from tooling.processes.redis import mini_redis

pytestmark = pytest.mark.processes


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with running_site(tmp_path_factory.mktemp("site")) as started:
        (started.folder / "data").write_bytes(DATA)
        yield started


@pytest.mark.parametrize("version", ["--http1.0", "--http1.1", "--http2"])
def test_curl_downloads_and_posts(site, version):
    assert curl(version, f"{site.url}/data") == DATA
    assert curl(version, "--range", "10-19", f"{site.url}/data") == DATA[10:20]
    assert curl(version, "--data-binary", "@-", f"{site.url}/app/echo", given=DATA) == b"<%b>" % DATA


@pytest.mark.parametrize("version", ["--http1.0", "--http2"])
def test_curl_agrees_on_a_protocol_inside_tls(site, version):
    assert curl(version, "--cacert", site.folder / "localhost.pem", f"https://localhost:{site.https}/data") == DATA


def test_curl_uploads_in_chunks_after_100_continue(site):
    assert curl("-i", "--upload-file", "-", f"{site.url}/uploaded", given=DATA).startswith(b"HTTP/1.1 100")
    assert (site.folder / "uploaded").read_bytes() == DATA


def test_httpx_streams_and_revalidates(site):
    with httpx.Client(base_url=site.url, trust_env=False, timeout=60) as client:
        assert client.post("/app/echo", content=iter([b"a", b"b"])).text == "<ab>"
        assert client.get("/data", headers={"If-None-Match": client.head("/data").headers["etag"]}).status_code == 304


def test_a_websocket_lives_through_sighup(site):
    with connect(f"ws://127.0.0.1:{site.http}/app/talk", proxy=None) as socket:
        site.lb._signal(signal.SIGHUP)
        until(lambda: admin_call(site.admin, "GET", "status")["reloads"]["done"])
        socket.send("hello" * 100_000)
        assert socket.recv(60) == "HELLO" * 100_000


@pytest.mark.parametrize("header", ["send-proxy", "send-proxy-v2 proxy-v2-options crc32c"])
def test_proxy_headers_pass_from_haproxy_to_nginx(site, header):
    (port,) = distinct_ports(1)
    command = haproxy_command(
        site.folder, f"listen a\n bind 127.0.0.1:{port}\n server lb 127.0.0.1:{site.inner} {header}"
    )
    with running("haproxy", command, site.folder, port):
        for source, path in ("127.0.0.7", "v1"), ("127.0.0.8", "v1"), ("127.0.0.9", "v2"):
            assert curl("--interface", source, f"127.0.0.1:{port}/{path}").decode() == f"{source} {source}"


def command_for(*words):
    return our_program("cli.main", *map(str, words))


def tcp_balancer(folder, port, backend):
    return running(
        "lb",
        command_for("lb", "start", "--mode=tcp", "--listen", port, "--backend", backend, "--admin-port", 0),
        folder,
        port,
    )


def test_redis_cli_through_l4(tmp_path):
    with mini_redis() as redis, tcp_balancer(tmp_path, port := distinct_ports(1)[0], redis.port):
        assert output_of("redis-cli", "-p", port, "-x", "set", "k", given=DATA) == b"OK\n"
        assert output_of("redis-cli", "-p", port, "get", "k") == DATA + b"\n"


def test_pika_through_l4(tmp_path):
    port, broker, management, metrics = distinct_ports(4)
    rabbit = command_for(
        "rabbit",
        "start",
        "--dir",
        tmp_path / "d",
        "--port",
        broker,
        "--management-port",
        management,
        "--prometheus.tcp.port",
        metrics,
    )
    with (
        running("rabbit", rabbit, tmp_path, broker),
        tcp_balancer(tmp_path, port, broker),
        pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)) as connection,
    ):
        channel = connection.channel()
        channel.queue_declare("jobs")
        channel.basic_publish("", "jobs", DATA)
        assert channel.basic_get("jobs")[2] == DATA


def test_kcat_through_l4_with_a_broker_that_advertises_the_balancer(tmp_path):
    port, broker, controller = distinct_ports(3)
    (tmp_path / "server.properties").write_text(
        f"listeners=PLAINTEXT://127.0.0.1:{broker},CONTROLLER://127.0.0.1:{controller}\nlog.dirs={tmp_path}/d\n"
        f"advertised.listeners=PLAINTEXT://127.0.0.1:{port}\ncontroller.quorum.voters=1@127.0.0.1:{controller}\n"
    )
    with (
        tcp_balancer(tmp_path, port, broker),
        running("kafka", command_for("kafka", "start", tmp_path / "server.properties"), tmp_path, broker) as kafka,
    ):
        kafka.wait_ready(lambda: kafka_answers(broker))
        kcat = "kcat", "-b", f"127.0.0.1:{port}", "-t", "news"
        output_of(*kcat, "-P", given=b"one\ntwo\n")
        assert output_of(*kcat, "-C", "-e") == b"one\ntwo\n"
        assert f"at 127.0.0.1:{port}".encode() in output_of(*kcat, "-L")


def test_wrk_does_not_notice_that_one_of_four_backends_is_killed(tmp_path):
    port, admin, *ports = distinct_ports(6)
    command = command_for(
        "lb", "start", "--listen", port, "--admin-port", admin, *(f"--backend={each}" for each in ports)
    )

    def victim():
        return admin_call(admin, "GET", "status")["pools"][0]["backends"][0]

    with ExitStack() as stack:
        backends = [
            stack.enter_context(running(str(each), command_for("lb", "demo", each), tmp_path, each)) for each in ports
        ]
        stack.enter_context(running("lb", command, tmp_path, admin))
        wrk = subprocess.Popen(
            ["wrk", "-t1", "-c32", "-d60", "--timeout", "60", f"http://127.0.0.1:{port}"],
            stdout=subprocess.PIPE,
            text=True,
        )
        stack.callback(wrk.kill)
        until(lambda: victim()["requests"] > 500)
        backends[0].kill()
        until(lambda: victim()["state"] == "ejected" and not victim()["active"])
        wrk.send_signal(signal.SIGINT)
        report = wrk.communicate(timeout=30)[0]
    assert "requests in" in report and "Socket errors" not in report and "Non-2xx" not in report


def test_a_wrong_start_says_why_in_a_line(site):
    for words, code, said in [
        ((), 1, "Name a file or backends"),
        (("--backend", "nowhere"), 1, "expected a port or an address"),
        ((site.folder / "lb.toml", "--listen", 1), 1, "without a file"),
        (("--backend", site.nginx, "--listen", site.http), 2, "is taken"),
    ]:
        ended = subprocess.run(
            command_for("lb", "start", *words, "--admin-port", 0), capture_output=True, text=True, timeout=60
        )
        assert (ended.returncode, said in ended.stdout, ended.stderr) == (code, True, "")
