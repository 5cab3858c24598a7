"""The dashboard of a project that has its own commands and its own lb.toml."""

from contextlib import closing

import pytest

from tests.lab.projects import LB_TOML, command, write_shop
from tests.page.accessibility import violations
from tests.page.visitor import Dashboard, expect, node, press, visit


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    write_shop(folder)
    with (folder / "mini.toml").open("a") as file:
        file.write("[demo]\n" + command("worker", "-c", "import time; time.sleep(600)"))
    with closing(Dashboard(folder)) as lab:
        lab.up([])
        yield lab


def panel_of_lb(page):
    return page.locator("g:has(> a[href='#lb'])")


def test_the_balancer_stands_before_its_true_pool_and_a_command_has_the_buttons_of_a_node(lab, page):
    expect(panel_of_lb(page).get_by_role("button")).to_contain_text(["lb", "web-1", "web-2"])
    expect(panel_of_lb(page)).not_to_contain_text("demo")
    node(page, "worker", "running").click()
    press(page, "Kill")
    expect(node(page, "worker", "killed")).to_be_visible()
    press(page, "Start mini start worker")
    expect(node(page, "worker", "running")).to_be_visible()
    assert violations(page) == []

    (lab.folder / "lb.toml").write_text(LB_TOML.replace("{web-2.port}", "{demo-2.port}"))
    lab.mini("lb reload")
    expect(panel_of_lb(page)).to_contain_text("demo-2")
    expect(panel_of_lb(page)).not_to_contain_text("web-2")
    expect(node(page, "web-2", "running")).to_be_visible()
    visit(page, "Load balancer")
    expect(page.locator("[data-backend=web-1]")).to_be_visible()
