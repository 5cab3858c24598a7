"""A browser speaks HTTP/2 to the load balancer, and is served from its cache."""

from collections import Counter

from tests.certificates import self_signed
from tests.page.chromium import LAUNCH
from tests.page.rig import SITE, expect
from tooling.processes.child import our_program
from tooling.processes.lb import admin_call, distinct_ports, mini_lb_command, nginx_command, running

PICTURES = 150  # more than the streams of one connection
LB_TOML = """
pools = {{ nginx.backends = {nginx}, uvicorn.backends = {uvicorn} }}
[[listeners]]
listen = {https}
http2 = true
tls.certificate = "localhost.pem"
cache.size = "8MB"
pool = "nginx"
routes = {{ path = "/app/**", pool = "uvicorn" }}
"""
UPLOAD = "fetch('/app/echo', { method: 'POST', body: 'x'.repeat(3e6) }).then(r => r.text()).then(text => text.length)"
LOADED = "performance.getEntries().filter(each => each.nextHopProtocol).map(each => each.nextHopProtocol)"


async def test_a_second_visitor_gets_the_whole_page_from_the_cache_and_a_websocket_works_beside_it(tmp_path):
    from playwright.async_api import async_playwright

    https, admin, nginx, uvicorn = distinct_ports(4)
    self_signed(tmp_path, "localhost")
    pictures = "".join(f'<img src="a.svg?{number}">' for number in range(PICTURES))
    for name, content in SITE.items():
        (tmp_path / name).write_text(content.replace("ws:", "wss:") + pictures * (name == "index.html"))
    origin = f"server {{ listen 127.0.0.1:{nginx}; root .; expires 1h; }}"
    content = LB_TOML.format(https=https, nginx=nginx, uvicorn=uvicorn)
    with (
        running("nginx", nginx_command(tmp_path, "nginx", origin), tmp_path, nginx),
        running("uvicorn", our_program("uvicorn", "tests.lb.asgi_app:app", "--port", str(uvicorn)), tmp_path, uvicorn),
        running("lb", mini_lb_command(tmp_path, content, admin), tmp_path, admin) as lb,
    ):
        async with async_playwright() as playwright:
            browser = await playwright.chromium.launch(**LAUNCH)
            for _ in "first", "second":
                page = await browser.new_page(ignore_https_errors=True)  # each page has a cache of its own
                hits = admin_call(admin, "GET", "status")["cache"]["hits"]
                response = await page.goto(f"https://localhost:{https}")
                await expect(page.locator("h1")).to_have_text("HELLO")
                assert await page.evaluate("[...document.images].every(each => each.naturalWidth == 7)")
                assert Counter(await page.evaluate(LOADED)).keys() == {"h2"}
            assert "hit" in response.headers["cache-status"]
            assert admin_call(admin, "GET", "status")["cache"]["hits"] - hits == PICTURES + len(SITE)
            assert await page.evaluate(UPLOAD) == 3_000_002
            await browser.close()
    assert "Traceback" not in lb.log.read_text()
