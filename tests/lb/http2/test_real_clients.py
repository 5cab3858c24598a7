"""curl, httpx and h2load speak HTTP/2 to the program, which has nginx behind it."""

import ssl
from types import SimpleNamespace

import httpx
import pytest

from tests.certificates import self_signed
from tests.lb.real_peers import DATA, curl, output_of
from tooling.processes.lb import distinct_ports, mini_lb_command, nginx_command, program, running

pytestmark = pytest.mark.processes

LB_TOML = """
listeners = [
  {{ listen = {plain}, http2 = true, pool = "web", routes = {{ path = "/closed", answer.status = 403 }} }},
  {{ listen = {secure}, http2 = true, pool = "web", tls.certificate = "localhost.pem" }},
]
pools.web.backends = {nginx}
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder, (plain, secure, nginx, admin) = tmp_path_factory.mktemp("site"), distinct_ports(4)
    certificate, content = self_signed(folder, "localhost"), LB_TOML.format(plain=plain, secure=secure, nginx=nginx)
    (folder / "data").write_bytes(DATA)
    (folder / "small").write_bytes(b"small")
    backend = nginx_command(folder, "nginx", f"server {{ listen 127.0.0.1:{nginx}; root .; dav_methods PUT; }}")
    with (
        running("nginx", backend, folder, nginx),
        running("lb", mini_lb_command(folder, content, admin), folder, admin) as lb,
    ):
        urls = {"plain": f"http://127.0.0.1:{plain}", "secure": f"https://localhost:{secure}"}
        yield SimpleNamespace(folder=folder, certificate=certificate, **urls)
    assert lb.exit_code == 0 and "Traceback" not in lb.log.read_text()


@pytest.mark.parametrize(
    ("flag", "port", "version"),
    [
        ("--http2", "secure", b"2"),
        ("--http2-prior-knowledge", "plain", b"2"),
        ("--http1.1", "secure", b"1.1"),
        ("--http2", "plain", b"1.1"),
    ],
)
def test_curl_uploads_and_downloads(site, flag, port, version):
    words = flag, "--cacert", site.certificate, "-w", "%{http_version}", f"{getattr(site, port)}/{port}{flag}"
    assert curl(*words, "--upload-file", "-", given=DATA) == version
    assert curl(*words) == DATA + version


def test_curl_sees_an_early_response_to_its_upload(site):
    words = "--http2-prior-knowledge", "--no-fail", "-w", "%{http_code}", "--upload-file", site.folder / "data"
    assert curl(*words, f"{site.plain}/closed") == b"403"


def test_httpx_streams_and_revalidates(site):
    trust = ssl.create_default_context(cafile=site.certificate)
    with httpx.Client(base_url=site.secure, http2=True, verify=trust, trust_env=False, timeout=60) as client:
        assert client.put("/httpx", content=iter([DATA, b"!"])).http_version == "HTTP/2"
        assert client.get("/httpx").content == DATA + b"!"
        assert client.get("/data", headers={"If-None-Match": client.head("/data").headers["etag"]}).status_code == 304
        assert client.post("/data", content=DATA).status_code == 405  # nginx says so before it has read the body


@pytest.mark.parametrize(("port", "path", "count"), [("plain", "small", 1000), ("secure", "data", 10)])
def test_h2load_meets_no_error(site, port, path, count):
    report = output_of(program("h2load"), "-n", count, "-c", 2, "-m", 100, f"{getattr(site, port)}/{path}").decode()
    assert "Application protocol: h2" in report
    assert f"{count} succeeded, 0 failed, 0 errored, 0 timeout" in report
