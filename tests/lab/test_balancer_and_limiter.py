"""What mini.toml says of the lab's balancer and limiter, and what becomes of a reader's edits to their files."""

import re
import textwrap
from pathlib import Path

import pytest

from lab.project.mini_toml import ProjectError, read_project
from lb.balancing import ALGORITHMS
from lb.config.explaining import explain
from lb.main import check
from tooling.processes.child import ChildError
from tooling.processes.lb import LB_TOML, http_status, lb_command

RULES = '[server]\nstore_timeout_ms = 30000\n[[rules]]\nname = "once"\nwho = "ip"\nlimit = "1 per hour"\n'


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def started_with(settings):
    """Prepare a start of the balancer, and return the mode, the algorithm and the number of routes that it would have."""
    Path("mini.toml").write_text(f"[lb]\nsettings = {{ {settings} }}\n")
    (server,) = [each for each in read_project(Path("mini.toml")).servers if each.name == "lb"]
    command = server.command_of(1, 8080, Path(), [8001], {"admin": 8404})
    assert {"--mode", "--algorithm"}.isdisjoint(command)
    configuration = check(Path("lb.toml"))
    (listener,) = configuration.listeners
    return listener.settings.mode, configuration.pools["demo"].algorithm, len(listener.settings.routes)


def edit(old, new):
    file = Path("lb.toml")
    file.write_text(file.read_text().replace(old, new))


@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_the_balancer_follows_each_change_of_mini_toml(algorithm):
    assert started_with(f'mode = "tcp", algorithm = "{algorithm}"') == ("tcp", algorithm, 0)
    assert started_with(f'mode = "http", algorithm = "{algorithm}"') == ("http", algorithm, 1)
    assert started_with("") == ("http", "round_robin", 1)


def test_an_edit_of_lb_toml_stays_until_mini_toml_changes_the_same_key():
    started_with('algorithm = "maglev"')
    edit('"maglev"', "'random'  # mine")
    assert started_with('algorithm = "maglev", mode = "tcp"') == ("tcp", "random", 0)
    assert started_with('algorithm = "ip_hash"') == ("http", "ip_hash", 1)
    assert '"ip_hash"  # mine' in Path("lb.toml").read_text()


def test_the_labs_file_names_every_algorithm():
    assert set(ALGORITHMS) <= set(re.findall(r"\w+", LB_TOML))


def test_an_uncommented_weight_stays_with_its_backend_at_the_next_start():
    lb_command(8080, Path(), 9001, 9002, admin=8404)
    edit("# backends = ", "backends = ")
    lb_command(8080, Path(), 9002, 9003, admin=8404)
    assert "The pool demo has 127.0.0.1:9002 (weight 3), 127.0.0.1:9003." in explain(check(Path("lb.toml")))


@pytest.mark.parametrize(
    ("edited", "kept"),
    [
        ("127.0.0.1:9001\n127.0.0.1:9002\n", ""),
        ("127.0.0.1:9001\n127.0.0.1:9002 standby\n", " standby"),
        ("127.0.0.1:9001\n127.0.0.1:9002\n127.0.0.1:9002 standby\n", " standby"),
        ("127.0.0.1:9002 standby\n127.0.0.1:9002\n", ""),
        ("\ufeff9002 weight=2 standby # mine\r\n", " weight=2 standby # mine"),
        ("# 127.0.0.1:9002 standby\n10.0.0.7:9002 standby\n127.0.0.1:9003 standby\n", ""),
        ("localhost:9002 standby\n", " standby"),
        ("http://127.0.0.1:9002 standby\n", " standby"),
        ("http://127.0.0.1:9002/ weight=2\n", " weight=2"),
        ("127.0.0.1:9002 stanby\n", " # not understood: stanby"),
        ("", ""),
    ],
)
def test_the_words_after_an_address_in_backends_txt_stay_with_their_backend_at_each_start(edited, kept):
    lb_command(8080, Path(), 9001, 9002, admin=8404)
    Path("backends.txt").write_text(edited, "utf-8")
    for first, second, third in (9002, 9003, 9004), (9002, 9003, 9004), (7001, 7002, 7003):
        lb_command(8080, Path(), first, second, third, admin=8404)
        assert Path("backends.txt").read_text() == f"127.0.0.1:{first}\n127.0.0.1:{second}{kept}\n127.0.0.1:{third}\n"


def test_an_appended_standby_is_one_after_the_next_start():
    lb_command(8080, Path(), 9001, 9002, admin=8404)
    with Path("backends.txt").open("a") as file:
        file.write("127.0.0.1:9002 standby\n")
    lb_command(8080, Path(), 9003, 9004, admin=8404)
    assert "The pool demo has 127.0.0.1:9003, 127.0.0.1:9004 (standby)." in explain(check(Path("lb.toml")))


@pytest.mark.parametrize(
    ("pool", "port"),
    [
        ('backends = ["127.0.0.1:9001"]', 9001),
        ('backends = [{ address = "127.0.0.1:9001", weight = 3 }]', 9001),
        ('backends_file = "backends.txt"\nbackends = ["127.0.0.1:9001"]', 9001),
        ('backends_file = "backends.txt"\n[[pools.mine.backends]]\naddress = "127.0.0.1:9001"\nweight = 3', 9002),
        ('backends_file = "./backends.txt"\nbackends = [{ address = "127.0.0.1:9001", weight = 3 }]', 9002),
    ],
)
@pytest.mark.parametrize("next_to", ["[pools.demo]", "fall = 2 }\n"], ids=["above", "below"])
def test_an_address_moves_only_if_it_stands_for_a_demo_backend(pool, port, next_to):
    lb_command(8080, Path(), 9001, admin=8404)
    table = f"[pools.mine]\n{pool}\n"
    edit(next_to, table + next_to if next_to.startswith("[") else next_to + table)
    lb_command(8080, Path(), 9002, admin=8404)
    assert table.replace("9001", str(port)) in Path("lb.toml").read_text()


WEIGHT_AFTER_ANOTHER_POOL = """
[pools.mine]
backends = [{ address = "127.0.0.1:9001" }]

[[pools.demo.backends]]
address = "127.0.0.1:9001"
weight = 3

[[pools.yours.backends]]
address = "127.0.0.1:9001"
"""
AS_SAVED = {
    "plain": lambda text: text,
    "CR LF": lambda text: text.replace("\n", "\r\n"),
    "byte order mark": lambda text: f"\ufeff{text}",
    "no last line end": str.rstrip,
    "indented": lambda text: textwrap.indent(text, "\t"),
    "spaces and a comment": lambda text: text.replace("[[pools.demo.backends]]", "[[ pools.demo.backends ]] # mine"),
    "quoted": lambda text: text.replace("pools.demo.", "pools.'demo'."),
}


@pytest.mark.parametrize("saved", AS_SAVED.values(), ids=AS_SAVED)
def test_a_table_of_the_demo_pool_moves_also_after_another_pool(saved):
    lb_command(8080, Path(), 9001, admin=8404)
    file = Path("lb.toml")
    file.write_text(saved(file.read_text() + WEIGHT_AFTER_ANOTHER_POOL), "utf-8")
    lb_command(8080, Path(), 9002, admin=8404)
    explanation = explain(check(file))
    assert "The pool demo has 127.0.0.1:9002 (weight 3)." in explanation
    assert "The pool mine has 127.0.0.1:9001." in explanation
    assert "The pool yours has 127.0.0.1:9001." in explanation


def test_a_table_of_a_pool_that_reads_backends_txt_moves_also_after_another_pool():
    lb_command(8080, Path(), 9001, admin=8404)
    edit("[pools.demo]", '[pools.mine]\nbackends_file = "backends.txt"\n[pools.demo]')
    table = '[[pools.mine.backends]]\naddress = "127.0.0.1:9001"\n'
    edit("fall = 2 }\n", f"fall = 2 }}\n{table}")
    lb_command(8080, Path(), 9002, admin=8404)
    assert table.replace("9001", "9002") in Path("lb.toml").read_text()


def test_the_name_of_the_demo_pool_may_be_quoted():
    lb_command(8080, Path(), 9001, admin=8404)
    edit("[pools.demo]", '[pools."demo"]')
    edit('backends_file = "backends.txt"', 'backends = ["127.0.0.1:9001"]')
    lb_command(8080, Path(), 9002, admin=8404)
    assert 'backends = ["127.0.0.1:9002"]' in Path("lb.toml").read_text()


def test_a_demo_backend_that_the_demo_pool_lists_in_place_of_its_file_moves():
    lb_command(8080, Path(), 9001, admin=8404)
    edit('backends_file = "backends.txt"', 'backends = ["127.0.0.1:9001"]')
    lb_command(8080, Path(), 9002, admin=8404)
    assert 'backends = ["127.0.0.1:9002"]' in Path("lb.toml").read_text()


def test_a_deleted_lb_toml_comes_back_with_the_settings():
    started_with('mode = "tcp"')
    Path("lb.toml").unlink()
    assert started_with('mode = "tcp"') == ("tcp", "round_robin", 0)


@pytest.mark.parametrize(("settings", "message"), [('mode = "udp"', "http or tcp"), ('backend = [":1"]', "config = ")])
def test_a_setting_that_cannot_work_is_refused_when_mini_toml_is_read(settings, message):
    with pytest.raises(ProjectError, match=message):
        started_with(settings)


def test_an_algorithm_for_a_pool_that_the_reader_has_renamed_is_refused():
    started_with("")
    edit("demo", "web")
    with pytest.raises(ChildError, match=r"has no \[pools.demo\]"):
        started_with('algorithm = "maglev"')


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ('[lb]\nsettings.algorithm = "fastest"', "least_connections"),
        ('[ratelimit]\nrules = "gone.toml"', "there is no file"),
    ],
)
def test_a_mistake_is_reported_with_its_line(content, message):
    Path("mini.toml").write_text(content)
    with pytest.raises(ProjectError, match=f"mini.toml.*2.*{message}"):
        read_project(Path("mini.toml"))


@pytest.mark.processes
def test_a_lab_balances_at_layer_4_and_limits_by_the_rules_of_its_project(mini):
    Path("mine.toml").write_text(RULES)
    Path("mini.toml").write_text(
        '[lb]\nport = 0\nsettings = { mode = "tcp", algorithm = "least_connections" }\n'
        '[ratelimit]\nport = 0\nrules = "mine.toml"\n[redis]\nport = 0\n[demo]\nport = 0\nnodes = 1\n'
    )
    rows = mini.rows("up -d")
    assert http_status(rows["lb"]["port"], "/", 30) == 200
    assert "least_connections" in mini("lb status")
    demo = next(row for row in rows.values() if row["server"] == "demo")
    assert mini.refusal(f"lb drain {demo['name']}").endswith(f"type `mini lb drain 127.0.0.1:{demo['port']}`\n")
    assert mini.refusal("lb drain redis").endswith("`mini lb status` lists them\n")
    assert mini.refusal("kill kvstore").endswith("`mini start kv` adds it.\n")
    assert [http_status(rows["ratelimit"]["port"], "/auth", 30) for _ in range(2)] == [200, 429]
    assert Path("mine.toml").read_text() == RULES
