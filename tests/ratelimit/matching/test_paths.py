"""One page under its many spellings."""

import pytest

from ratelimit.config.rules_file import read_rules
from ratelimit.matching.callers import Request
from ratelimit.matching.paths import Where, loose_reading, path_of, spellings

COMPOSED, DECOMPOSED = "/b\u00fccher", "/bu\u0308cher"


@pytest.mark.parametrize("written", [COMPOSED, DECOMPOSED, "/b%C3%BCcher"])
@pytest.mark.parametrize("asked", [COMPOSED, DECOMPOSED])
def test_a_path_with_accents_is_found_however_a_file_or_a_client_writes_them(written, asked):
    """UAX #15: macOS writes an accent as a letter of its own."""
    rules = read_rules(f'[[rules]]\nname = "a"\nlimit = "1/s"\npath = "{written}"\n')
    assert len(rules.asks(Request("GET", asked, "1.1.1.1")).asks) == 1


@pytest.mark.parametrize(
    ("path", "root", "expected"),
    [
        ("/login", "", ("/login",)),
        ("/login", "/", ("/login",)),
        ("/api/login", "/api", ("/api/login", "/login")),
        ("/api/login/", "/api/", ("/api/login", "/login")),
        ("/api", "/api", ("/api", "/")),
        ("/login", "/api", ("/login", "/api/login")),
        ("/apis", "/api", ("/apis", "/api/apis")),
    ],
)
def test_a_page_below_a_prefix_has_two_names(path, root, expected):
    """Servers disagree whether `path` contains `root_path`."""
    assert tuple(spellings(path, root)) == expected


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/admin/users", "/admin/users"),
        ("/Admin/USERS/", "/admin/users"),
        ("/admin;x=1/users;jsessionid=2", "/admin/users"),
        ("/admin\\users", "/admin/users"),
        ("/;x/admin", "/admin"),
        ("/public/..;/admin", "/admin"),
        ("/public\\..\\admin", "/admin"),
        ("/BU\u0308CHER", COMPOSED),
        ("/Admin?next=/a;b", "/admin"),
    ],
)
def test_the_loose_reading_ignores_case_parameters_and_the_kind_of_slash(path, expected):
    assert loose_reading(path) == expected


def test_a_percent_sign_that_begins_no_escape_is_a_letter():
    assert Where(["/100%"]).matches("GET", "/100%")
    assert path_of("/100%25?x=%31") == "/100%"


@pytest.mark.parametrize("said", ["J\u00fcrgen", "Ju\u0308rgen"])
def test_an_allowed_user_is_found_however_the_name_arrives(said):
    """Header fields are bytes, and ASGI and WSGI read them as Latin-1."""
    top = f'[client]\nuser_header = "x-user"\n[allow]\nuser = "{said}"\n'
    rules = read_rules(top + '[[rules]]\nname = "a"\nlimit = "1/s"\n')
    for name in ("J\u00fcrgen", "Ju\u0308rgen"):
        as_latin_1 = name.encode().decode("latin-1")
        assert rules.asks(Request("GET", "/", "1.1.1.1", {}, name)).asks == []
        assert rules.asks(Request("GET", "/", "1.1.1.1", {"x-user": as_latin_1})).asks == []
