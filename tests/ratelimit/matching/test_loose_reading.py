"""Rules also count the spellings that a lenient server takes for their paths.  Express serves /login for /Login."""

import pytest

from ratelimit.config.rules_file import read_rules
from ratelimit.matching.callers import Request
from ratelimit.matching.paths import if_ambiguous, path_of

RULES = """
[allow]
path = "/ping"

[[rules]]
name = "sign-in"
who = "path"
path = ["/login", "/resetPassword", "/%C3%9Cber", "/search/**"]
limit = "3 per hour"

[[rules]]
name = "api"
path = ["/api/**", "/ping"]
limit = "100 per minute"
  [[rules.routes]]
  name = "export"
  path = "/api/Export"
  limit = "1 per hour"
  [[rules.routes]]
  path = "/api/public/**"
  exempt = true
"""


def keys_of(path, root=""):
    return [ask.key for ask in read_rules(RULES).asks(Request("POST", path, "1.1.1.1", root=root)).asks]


@pytest.mark.parametrize("path", ["/login", "/Login", "/LOGIN/", "/login;x=1", "/\\login", "/a/..;/login"])
def test_all_spellings_of_a_path_share_one_count(path):
    assert keys_of(path) == ["{path=/login}:sign-in"]


@pytest.mark.parametrize("path", ["/resetPassword", "/resetpassword", "/RESETPASSWORD", "/über", "/Search/../x"])
def test_capitals_in_a_pattern_or_before_dots_do_not_matter(path):
    assert len(keys_of(path)) == 1


@pytest.mark.parametrize(("path", "root"), [("/Shop/Login", "/shop"), ("/shop/login", "/Shop")])
def test_the_prefix_of_an_application_is_read_loosely_too(path, root):
    assert len(keys_of(path, root)) == 1


def test_another_spelling_counts_under_its_route_and_under_the_rule():
    assert keys_of("/api/Export") == ["{everyone}:export"]
    assert keys_of("/api/EXPORT") == ["{everyone}:api", "{everyone}:export"]


@pytest.mark.parametrize("path", ["/Ping", "/api/Public/a", "/API/public/a", "/api/public/..;/a"])
def test_a_loose_reading_exempts_nothing(path):
    assert keys_of(path) == ["{everyone}:api"]


@pytest.mark.parametrize("path", ["/ping", "/api/public/a", "/api/public/README;v=1"])
def test_an_exact_exemption_still_holds(path):
    assert keys_of(path) == []


@pytest.mark.parametrize(
    ("path", "is_exempt"), [("/Static/a;v=1", True), ("/Static/..;/a", False), ("/Static/..\\a", False)]
)
def test_the_allow_list_exempts_a_path_only_if_its_loose_reading_is_listed_too(path, is_exempt):
    rules = read_rules('[allow]\npath = "/Static/**"\n[[rules]]\nname = "all"\nlimit = "1/s"')
    assert (not rules.asks(Request("GET", path, "1.1.1.1")).asks) == is_exempt


@pytest.mark.parametrize("table", ["[allow]", '[[rules.routes]]\nname = "generous"\nlimit = "9/s"'])
@pytest.mark.parametrize(
    ("pattern", "target", "stays"),
    [
        ("/users/*/photo", "/users/CORP%5Cann/photo", True),
        ("/img/*.png", "/img/a%3Bb.png", True),
        ("/health;full", "/health;full", True),
        ("/*.png", "/admin;.png", False),
        ("/*.png", "/admin;%3B.png", False),
        ("/static/**", "/static/..%3B/admin", False),
        ("/static/**", "/static/%2E%2E%5Cadmin", False),
    ],
)
def test_a_delimiter_is_data_if_it_is_escaped_or_in_the_pattern(table, pattern, target, stays):
    rules = read_rules(f'[[rules]]\nname = "all"\nlimit = "1/s"\n{table}\npath = "{pattern}"')
    query = rules.asks(Request("GET", path_of(target), "1.1.1.1", target=if_ambiguous(target)))
    assert ("all" not in [policy.name for policy in query.policies]) == stays
