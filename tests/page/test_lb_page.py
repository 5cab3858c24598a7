"""A browser through the load balancer, and on its admin page."""

from contextlib import asynccontextmanager

from tests.lb.cache import cached
from tests.lb.real_peers import running_site
from tests.lb.rig import admin_of, on_sockets
from tests.page.accessibility import violations
from tests.page.chromium import LAUNCH
from tests.page.gestures import async_second_click, changes, watch
from tests.page.rig import SITE, expect


@asynccontextmanager
async def browsing(url):
    from playwright.async_api import async_playwright

    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(**LAUNCH)
        page, errors = await browser.new_page(), []
        page.on("pageerror", lambda error: errors.append(error))
        await page.goto(url)
        yield page
        await browser.close()
    assert errors == []


async def test_a_page_loads_with_its_assets_and_its_websocket(tmp_path):
    for name, content in SITE.items():
        (tmp_path / name).write_text(content)
    with running_site(tmp_path) as site:
        async with browsing(site.url) as page:
            await expect(page.locator("h1")).to_have_text("HELLO")
            await expect(page.locator("h1")).to_have_css("color", "rgb(1, 2, 3)")
            await expect(page.locator("img")).to_have_js_property("naturalWidth", 7)


@on_sockets
async def test_the_admin_page_shows_backends_and_its_buttons_work(rig):
    a, b, spare = await rig.several("abs")
    await rig.start(backends=f"[{a.port}, {b.port}, {{ address = {spare.port}, standby = true }}]", admin_password="pw")
    async with browsing((await admin_of(rig)).replace("//", "//admin:pw@")) as page:
        row = page.locator("tbody tr").first
        for button, state, serving in ("Drain", "drained", "b"), ("Enable", "up", "ab"):
            await row.get_by_role("button", name=button).click()
            await expect(row.locator(".state")).to_have_text(state)
            assert set(await rig.who(4)) == set(serving)
        await expect(row.locator("[data-show=requests]")).to_have_text("2")
        await page.get_by_role("button", name="Fail over").click()
        await expect(page.get_by_text("standby, serving")).to_be_visible()
        rig.configure('"<b>typo</b>" = 1')
        await page.get_by_role("button", name="Reload").click()
        await expect(page.get_by_role("alert")).to_contain_text("line 4: listeners.1.<b>typo</b>: unknown")
        assert await violations(page) == []
        await rig.server.admin.stop()
        await expect(page.get_by_role("alert")).to_have_text("The balancer does not answer.")
        assert await violations(page) == []


@on_sockets
async def test_the_admin_page_drops_an_error_with_its_cause_and_shows_that_a_drained_backend_is_down(rig):
    origin = await rig.origin()
    pool = "check = { interval = 0.1, timeout = 10, fall = 1 }"
    await rig.start(pool=pool)
    async with browsing(await admin_of(rig)) as page:
        alert = page.get_by_role("alert")
        rig.configure("typo = 1")
        await page.get_by_role("button", name="Reload").click()
        await expect(alert).to_contain_text("The last reload was refused")
        await rig.reload(pool=pool)
        await expect(alert).to_be_hidden()

        # A frozen balancer may still carry out a command, so the page says that also after it answers again.
        outcome = page.get_by_role("status")
        await page.route("**/api/**", lambda route: route.abort())
        await page.get_by_role("button", name="Drain").click()
        await expect(alert).to_have_text("The balancer does not answer.")
        await expect(page.locator("aside")).to_have_css("font-style", "italic")
        await page.unroute("**/api/**")
        await expect(alert).to_be_hidden()
        await expect(outcome).to_contain_text(f"{origin.port}: No answer came, so it is unknown")

        await page.get_by_role("button", name="Drain").click()
        await expect(outcome).to_contain_text(f"{origin.port}: Done.")
        await expect(page.locator(".state")).to_have_text("drained")
        origin.stop()
        await expect(page.locator("[data-show=note]")).to_contain_text("down; check:")


@on_sockets
async def test_a_button_of_the_admin_page_acts_once_and_keeps_the_focus(rig):
    a, b, spare = await rig.several("abs")
    standby = f"{{ address = {spare.port}, standby = true }}"
    await rig.start(backends=f"[{b.port}, {standby}]")
    async with browsing(await admin_of(rig)) as page:
        await watch(page)
        failover = page.locator("section header button")
        await failover.click()
        await expect(failover).to_have_text("Fail back")
        await async_second_click(page)
        assert await changes(page) == 1
        for _ in range(2):
            await failover.press("Enter")
            await expect(failover).to_contain_text("Fail over")
        assert await changes(page) == 2

        # A new backend appears in the middle of a click.
        row = page.get_by_role("row").filter(has_text=f":{b.port}")
        drain = row.get_by_role("button", name="Drain")
        await drain.hover()
        await page.mouse.down()
        await rig.reload(backends=f"[{b.port}, {standby}, {a.port}]")
        await expect(page.locator("tbody tr")).to_have_count(3)
        await page.mouse.up()
        await expect(row.locator(".state")).to_have_text("drained")
        await expect(drain).to_be_focused()


@on_sockets
async def test_the_admin_page_shows_the_cache_and_empties_it(rig):
    await cached.start(rig)
    await rig.who(3)
    async with browsing(await admin_of(rig)) as page:
        await expect(page.locator("#cache")).to_contain_text("2 hits · 1 misses · 0 stale · 0 revalidated · 1 objects")
        await page.get_by_role("button", name="Empty the cache").click()
        await expect(page.locator("#cache")).to_contain_text("0 objects")
        await expect(page.get_by_role("status")).to_contain_text("Empty the cache: Done. Objects removed: 1.")
