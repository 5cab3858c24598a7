"""A double press acts once, a redraw loses no click and no focus, and the keyboard reaches what the mouse does."""

from tests.page.visitor import event, expect, node, press, press_again, visit

SERVERS = ("redis",)
SET_HIDDEN = """(hidden) => {
    Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
}"""


def redraw(page, script=""):
    """Run a script that changes what the page knows of the lab, and wait until the page has had its turn to draw."""
    page.evaluate(f"""async () => {{
        const {{ lab, change }} = await import("./lab.js");
        {script};
        change();
        await new Promise(requestAnimationFrame);
        await new Promise(requestAnimationFrame);
    }}""")


def asked(page):
    """Return a list that gets each action which the page asks for.  The lab never hears of them."""
    actions = []

    def answer(route):
        actions.append(route.request.post_data_json["name"])
        route.fulfill(json={"ok": True, "text": f"answer to {actions[-1]}"})

    page.route("**/act", answer)
    return actions


def test_a_double_click_on_the_start_of_a_cluster_asks_once(page):
    actions = asked(page)
    press(page, "Start mini start redis-ha")
    expect(page.locator(".outcome")).to_contain_text("answer to redis-ha")
    press_again(page)
    press(page, "Start mini start redis-cluster")
    expect(page.locator(".outcome")).to_contain_text("answer to redis-cluster")
    assert actions == ["redis-ha", "redis-cluster"]


def test_a_second_enter_does_not_undo_the_first_but_a_later_one_does(page):
    def enter(time_s):
        for kind in ("keyDown", "keyUp"):
            keyboard.send("Input.dispatchKeyEvent", {"type": kind, "key": "Enter", "text": "\r", "timestamp": time_s})
        return page.locator("html").get_attribute("data-theme")

    keyboard = page.context.new_cdp_session(page)  # unlike `page.keyboard`, it takes the time of a press
    page.locator(".theme").focus()
    now = page.evaluate("Date.now()") / 1000
    assert [enter(now), enter(now + 0.2), enter(now + 2)] == ["dark", "dark", "light"]


def test_a_click_reaches_its_link_although_an_event_arrives_between_press_and_release(page):
    event(page, "started").locator("a.source").hover()
    page.mouse.down()
    redraw(page, "lab.events.push({ time: lab.clock + 9, node: 'redis', kind: 'new', text: 'New' })")
    page.mouse.up()
    expect(page.locator("dialog h2")).to_contain_text("lab/")
    expect(event(page, "new")).to_be_attached()


def test_a_node_keeps_the_focus_when_its_picture_replaces_the_one_that_waits(page):
    visit(page, "Redis")
    expect(page.get_by_text("In memory", exact=True)).to_be_visible()
    node(page, "redis").focus()
    redraw(page, "delete lab.readings.redis")
    expect(page.get_by_text("In memory", exact=True)).to_be_visible()
    expect(node(page, "redis")).to_be_focused()


def test_the_keyboard_reaches_the_tooltips_of_a_picture(page):
    page.get_by_role("link", name="Redis ›").focus()
    page.keyboard.press("ArrowDown")
    expect(page.locator("#tooltip")).to_have_text("redis, running")
    expect(page.locator("#tooltip")).to_be_in_viewport(ratio=1)


def test_a_tab_that_was_hidden_is_grey_until_the_lab_has_answered(page):
    expect(node(page, "redis", "running")).to_be_visible()
    page.route("**/feed?*", lambda route: None)  # it is never answered
    page.evaluate(SET_HIDDEN, True)
    with page.expect_request("**/feed?*"):
        page.evaluate(SET_HIDDEN, False)
    redraw(page)
    assert page.locator("body").get_attribute("class") == "silent"
    page.unroute("**/feed?*")
    page.evaluate(SET_HIDDEN, False)
    expect(page.get_by_role("alert")).to_have_count(0)
