"""The chat's page, with two users, while their servers are killed."""

from tests.page.example_lab import example_page, silence


def test_two_users_talk_while_a_server_and_redis_die(tmp_path):
    from playwright.sync_api import expect

    def enter(page, label, text):
        page.get_by_label(label).fill(text)
        page.get_by_label(label).press("Enter")

    with example_page("chat", tmp_path) as (ann, mini):
        bob = ann.context.browser.new_context().new_page()
        bob.goto(ann.url)
        for page, name in (ann, "ann"), (bob, "bob"):
            page.get_by_label("Name").fill(name)
            enter(page, "Password", "a long password")
            expect(page.get_by_role("status")).to_contain_text("served by")
        bob.get_by_label("Transport").select_option("long polling")
        enter(ann, "New group", "#My-Team bob")
        expect(ann.get_by_role("alert")).to_contain_text("small letters and digits")
        enter(ann, "New group", "#team bob eve")
        expect(ann.get_by_role("alert")).to_have_text("There is no user called eve.")
        ann.get_by_role("button", name="bob").click()
        expect(ann.get_by_role("alert")).to_be_empty()
        enter(ann, "New group", "#notes")
        expect(ann.get_by_role("log")).to_contain_text("I have made this group for myself.")
        ann.get_by_label("New group").fill("#team bob")
        ann.locator("#group").evaluate("form => { form.requestSubmit(); form.requestSubmit(); }")  # a double Enter
        bob.get_by_role("button", name="#team").click()
        enter(bob, "Message", "<img src=x onerror=alert(1)>")
        expect(ann.get_by_role("log")).to_contain_text("<img src=x")
        expect(ann.get_by_role("navigation")).to_contain_text("bob online")

        her_server = ann.get_by_role("status").inner_text().split()[-1]
        mini(f"kill {her_server} redis")
        enter(ann, "Message", "Are you still there?")
        expect(ann.get_by_role("log")).to_contain_text("not yet acknowledged")
        ann.reload()
        expect(ann.get_by_text("Redis is down")).to_be_visible()
        expect(ann.get_by_label("Password")).to_be_hidden()
        mini("start redis")
        expect(bob.get_by_role("log")).to_contain_text("still there?")
        ann.get_by_label("Transport").select_option("long polling")
        enter(ann, "Message", "Now I poll too.")
        for page in ann, bob:
            expect(page.locator("bdi")).to_contain_text(["made this group", "<img", "still there?", "poll too"])
            expect(page.locator("bdi")).to_have_count(4)
            assert page.locator("img").count() == 0
        expect(ann.get_by_text("Redis is down")).to_be_hidden()

        # A message that redraws the list of rooms in the middle of a click takes neither the click nor the focus.
        to_ann = bob.get_by_role("button", name="ann")
        to_ann.hover()
        bob.mouse.down()
        enter(ann, "Message", "Hello again.")
        expect(bob.locator("bdi")).to_have_count(5)
        bob.mouse.up()
        expect(to_ann).to_have_attribute("aria-current", "true")
        expect(to_ann).to_be_focused()

        # A reload keeps the room and the transport, and a room that was read gets no dot.
        bob.reload()
        expect(to_ann).to_have_attribute("aria-current", "true")
        expect(bob.get_by_label("Transport")).to_have_value("long polling")
        expect(bob.get_by_role("status")).to_contain_text("was served at")
        expect(bob.get_by_role("button", name="#team")).to_have_text("#team")

        # A message in another room leaves a reader who has scrolled back where she is.
        enter(ann, "Message", "long " * 190)
        expect(ann.get_by_role("log")).not_to_contain_text("not yet acknowledged")
        expect(ann.locator("bdi")).to_have_count(6)
        assert ann.get_by_role("log").evaluate("log => log.scrollTop") > 0
        ann.get_by_role("log").evaluate("log => log.scrollTop = 0")
        enter(bob, "Message", "Only for you.")
        expect(ann.get_by_role("navigation")).to_contain_text("bob ●")
        assert ann.get_by_role("log").evaluate("log => log.scrollTop") == 0

        with silence(ann) as time_out:
            time_out("/people")
            expect(ann.get_by_text("No server answers")).to_be_visible()
            expect(ann.get_by_role("navigation")).not_to_contain_text("online")

        bob.get_by_role("button", name="Log out").click()
        expect(bob.get_by_label("Password")).to_be_visible()
