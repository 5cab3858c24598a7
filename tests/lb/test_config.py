"""`mini lb check`: every mistake with its line, and what a good file does."""

import copy
import re
import tomllib
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from cli.main import main
from lb.config.configuration import ConfigError
from lb.config.declaring import keys_of
from lb.config.explaining import explain
from lb.config.listeners import ListenerSettings
from lb.config.pools import PoolSettings
from lb.config.reading import configuration_of
from lb.machine import files_in
from lb.main import PROGRAM, _loader
from lb.sticky import REMEMBERED_SECONDS
from serving.program import load
from serving.readers import Arguments

LB = Path(__file__).parents[2] / "lb"
SMALL = '[[listeners]]\nlisten = 8080\npool = "web"\n{}\n[pools.web]\nbackends = [8001]\n{}\n'


@pytest.fixture
def check(tmp_path):
    def run(content):
        (tmp_path / "lb.toml").write_bytes(content if isinstance(content, bytes) else content.encode())
        result = CliRunner().invoke(main, ["lb", "check", str(tmp_path / "lb.toml")], catch_exceptions=False)
        return result.exit_code, result.output.splitlines()

    return run


def test_a_good_file_is_told_in_words_however_it_was_saved(check):
    assert check("\ufeff" + SMALL.format("", "").replace("\n", "\r\n")) == (0, [
        "127.0.0.1:8080 accepts HTTP.",
        "  All traffic goes to the pool web.",
        "The pool web has 127.0.0.1:8001.",
        "  The backends take turns.",
        "  A backend is ejected for 10 s at failure 1 in a row.",
        "  What may be repeated is tried on up to 3 backends.",
    ])  # fmt: skip
    assert "save it as UTF-8" in check(SMALL.encode("utf-16"))[1][0]


@pytest.mark.parametrize(
    ("algorithm", "advised"),
    [
        ("round_robin", "weighted_round_robin"),
        ("least_connections", "weighted_least_connections"),
        ("least_response_time", "peak_ewma"),
    ],
)
def test_weights_that_the_algorithm_ignores_are_mentioned_once_with_a_similar_one(check, algorithm, advised):
    pool = f'algorithm = "{algorithm}"'
    content = SMALL.format("", pool).replace("[8001]", "[8001, { address = 8002, weight = 3 }]")
    exit_code, lines = check(content)
    (mention,) = [line for line in lines if "no effect" in line]
    assert (exit_code, mention.startswith("warning: lb.toml, line 7")) == (0, True)
    assert f"; {advised} uses them" in " ".join(line.strip() for line in lines)


def test_all_mistakes_are_told_at_once(check):
    content = SMALL.format("sticky = 1", 'algoritm = "random"\ncheck.fall = 0\n[server]\nadmin_prot = 1')
    assert check(content.replace('"web"', '"wep"')) == (1, [
        "lb.toml, line 3: listeners.1.pool: there is no [pools.wep]; do you mean web?",
        "lb.toml, line 4: listeners.1.sticky: unknown; it belongs in [pools.NAME]",
        "lb.toml, line 7: pools.web.algoritm: unknown; do you mean algorithm?",
        "lb.toml, line 8: pools.web.check.fall: expected 1 to 1000, not 0",
        "lb.toml, line 10: server.admin_prot: unknown; do you mean admin_port?",
    ])  # fmt: skip


@pytest.mark.parametrize(
    ("listener", "pool", "said"),
    [
        ('mode = "tcp"\nlimit = "1/s"', "", "no effect in mode tcp"),
        ('mode = "tcp"\nroutes = { path = "/", pool = "web" }', "", "no effect in mode tcp"),
        ('mode = "udp"', "sticky = {}", 'use "source"'),
        ('client_authorities = "ca.pem"', "", "only if the listener has tls"),
        ('tls.certificate = "lb.toml"', "", "expected PEM"),
        ('limit_rules = "gone.toml"', "", "No such file"),
        ('redirect = "/x"', "", "exactly one of"),
        ('request_headers.set.A = "b\\r\\nC: d"', "", "control characters"),
        ('request_headers.remove = "content-length"', "", "writes content-length itself"),
        ("idempotency = {}", "", "who is missing"),
        ('idempotency = { who = "anyone", release = "5" }', "", "expected a status"),
        ('limit_on_failure = "open"', "", "this needs limit"),
        ('routes = [{ pool = "web" }, { pool = "web", path = "/a" }]', "", "never reached"),
        ('[[listeners]]\nlisten = 8080\npool = "web"', "", "another listener"),
        ('[[listeners]]\nlisten = "*:8001"\npool = "web"', "", "the balancer itself"),
        ("", 'fallback_pool = "web"', "lead back"),
        ("", 'check.body = "ok"', "need a path"),
        ("", '[pools.b]\nbackends = "https://b:443"', "tls = {} in the pool"),
        ("client_max_body_size = 5", "", "limits bodies with max_body"),
        ('strip_prefix = "/a"', "", "it belongs in [[listeners.routes]]"),
        ('routes = { strip_prefix = "/a/../b", pool = "web" }', "", "without patterns or dot segments"),
        ('routes = { add_prefix = "/a", redirect = "/b" }', "", "without a pool"),
        ('routes = { path = "/:id", allow = "::1", pool = "web" }', "", "does not close"),
        ("allow = []", "", "allow alone refuses all other clients"),
        ('request_headers.fill.A = "{remote_addr}"', "", "there are client, scheme"),
        ('socket_mode = "660"', "", "only a Unix socket"),
        ('[[listeners]]\nlisten = "unix:/a"\nmode = "udp"\npool = "web"', "", "needs the mode http or tcp"),
        ('mode = "udp"', "tls = {}", "no effect in mode udp"),
        ("", '[pools.b]\nbackends = "unix:/a"\ntls = {}', "give server_name"),
        ("", 'tls.authorities = "gone.pem"', "cannot use gone.pem: No such file"),
        ("", 'tls.certificate = "lb.toml"', "expected PEM"),
        ('routes = { path = "/a", pool = "web", limit = "1/s" }', "", "it belongs in [[listeners]]"),
        ('routes = { path = "/a", pool = "web", strip_prefix = true }', "", "expected text"),
        ("", '[pools.b]\nbackends = "/a.sock"', '"unix:" and an absolute path'),
        ("", "[pools.b]\nbackends = { address = 1, backup = true }", "standby = true"),
        ("", "keep_alive = 0", "it belongs in [pools.NAME.timeouts]"),
        ('request_headers.set.Connection = "close"', "", "timeouts.keep_alive = 0"),
        ("", '[server]\nadmin_bind = "0.0.0.0"', "set admin-password"),
    ],
)
def test_a_mistake_is_named(check, listener, pool, said):
    code, (line,) = check(SMALL.format(listener, pool))
    assert code == 1 and said in line


def route(condition, action='pool = "web"'):
    return f"[[listeners.routes]]\n{condition}\n{action}\n"


CLOSED = "answer.status = 403"
NEVER_MATCHED = [
    ("", 'path = "/projects/:id/secrets"', "one segment is {name}"),
    ("", 'path = "/projects/<int:id>"', "one segment is {name}"),
    ("", 'path = "/s?x=1"', "a path has no query"),
    ("", 'path = "/(a|b)/c"', "regular expressions"),
    ("", 'method = "ANY"', "takes all methods"),
    (route('path = "/**"'), 'host = "a.test"', "never reached"),
    (route('path = "/api/**"\nhost = "*.test"'), 'path = "/api/*/b/**"\nhost = "a.test"', "never reached"),
]


@pytest.mark.parametrize(("above", "condition", "said"), NEVER_MATCHED)
def test_a_route_that_never_matches_is_a_mistake_only_if_it_closes_something(check, above, condition, said):
    code, lines = check(SMALL.format(above + route(condition), ""))
    assert code == 0 and lines[-1].startswith("warning: lb.toml, line") and said in lines[-1]
    code, (line,) = check(SMALL.format(above + route(condition, CLOSED), ""))
    assert code == 1 and said in line


@pytest.mark.parametrize(
    ("listener", "pool", "said"),
    [
        (route('path = "/internal/"', CLOSED), "", "nothing below it"),
        (route('path = "/admin/*"', CLOSED), "", "the * is one segment"),
        (route('path = "/api/.*"', CLOSED), "", "begin with a dot"),
        (route('method = ["TRACE", "TRACK"]', CLOSED), "", "the method TRACK"),
        (route('path = "/a"', 'redirect = "https://$host$request_uri"'), "", "sent as it is written"),
        (route('header.X-Real-IP = "10.0.0.1"'), "", "name it in trusted_proxies"),
        ('request_headers.set.X-Real-IP = "$remote_addr"', "", "variables need the key fill"),
        ('request_headers.set.X-Real-IP = "{client}"', "", "variables need the key fill"),
        ('request_headers.fill.X-Real-IP = "{host} $remote_addr"', "", "sent as it is written"),
        ('allow = "10.0.0.0/8"\ndeny = "0.0.0.0/0"', "", "deny wins"),
        ('allow = "10.0.0.0/8"\n' + route('allow = "::1"'), "", "the listener's allow comes first"),
        (route('path = "/a/**"\nstrip_prefix = "/b"'), "", "nothing is stripped"),
        (route('path = "/x/**"', CLOSED) + route('path = "/a/**"\nstrip_prefix = "/a"'), "", "/a/x/** leads there"),
        ("", "tls.verify = false", "pose as a backend"),
        ('response_headers.add.A = "%[src]"', "", "variables need the key fill"),
        ("", '[pools.b]\nbackends = "127.0.0.256:8001"', "not an IP address"),
        ("", "timeouts.connect = 5000", 'write "5000ms" or "5000s"'),
        ('mode = "udp"', "check = {}", "checks use TCP"),
        ("", 'sticky.by = "cookie:session"', "breaks a login"),
    ],
)
def test_a_pitfall_is_a_warning(check, listener, pool, said):
    code, lines = check(SMALL.format(listener, pool))
    (warning,) = [line for line in lines if line.startswith("warning: lb.toml, line")]
    assert code == 0 and said in warning


def test_a_redirect_that_adds_a_slash_does_not_hide_the_route_for_its_result(check):
    routes = route('path = "/app"', 'redirect = "/app/"') + route('path = "/app"')
    code, lines = check(SMALL.format(routes, ""))
    assert (code, [line for line in lines if line.startswith("warning")]) == (0, [])


def test_what_only_resembles_a_pitfall_is_explained_without_a_warning(check):
    conditions = 'path = "/*/x/**"', 'path = "/a/**"\nmethod = "GET"', 'path = "/a/{id}"', 'path = ["/", "/v1/b:run"]'
    listener = 'response_headers.set.Price = "$5"\n' + "".join(map(route, conditions))
    listener += route('path = "/**/x/y"', CLOSED) + route('path = "/a/**"', CLOSED)
    pool = 'timeouts = { connect = "1m30s", tunnel = 7200, keep_alive = "off" }'
    code, lines = check(SMALL.format(listener, pool).replace("8080", '":8080"'))
    told = "\n".join(lines)
    assert code == 0 and "warning" not in told and lines[0] == "0.0.0.0:8080 accepts HTTP."
    assert "/a/{id} ({id} is one segment)" in told and "/v1/b:run (exactly)" in told
    assert "Timeouts: connect 90 s, tunnel 7200 s, keep_alive 0 s." in told


def test_restrictions_prefixes_and_tls_are_told_in_words(check):
    listener = 'deny = "10.0.0.0/8"\nmax_body = "1KB"\nrequest_headers.fill.A = "{host}"\n'
    listener += route('path = "/a/**"\nallow = "::1"\nstrip_prefix = "/a"\nadd_prefix = "/b/"\ntimeouts.total = "3s"')
    code, lines = check(SMALL.format(listener, "tls = {}\nend_tunnels = true").replace("8080", '"unix:/a.sock"'))
    assert (code, lines[:8] + lines[-3:-1]) == (0, [
        "unix:/a.sock accepts HTTP.",
        "  Its clients count as 127.0.0.1.  The umask decides who may connect.",
        "  Clients in 10.0.0.0/8 get 403.",
        "  A request with a body of more than 1,024 bytes gets 413.",
        "  Traffic with the path /a/** (** is any number of segments) goes to the pool web, with edited header fields.",
        "    Clients outside ::1/128 get 403.",
        "    For /a/x a backend gets /b/x.  Its links and redirects are not changed back.",
        "    Timeouts: total 3 s.",
        "  Connections to backends use TLS.  A backend needs a certificate for its host from an authority of the system.",
        "  A backend that is disabled or removed loses its TCP connections and WebSockets at once.",
    ])  # fmt: skip


PROXY = "[[listeners]]\nlisten = {}\nforward_proxy.destinations = {}\n{}"


@pytest.mark.parametrize(
    ("listen", "destinations", "more", "code", "said"),
    [
        (1, ["a.test", "[::1]:*"], "", 0, "to a.test on port 80 and 443; ::1/128 on every port."),
        ('"*:1"', ["a.test"], 'allow = "10.0.0.0/8"', 0, "Clients outside 10.0.0.0/8 get 403."),
        ('"*:1"', ["a.test"], 'deny = "10.0.0.0/8"', 1, "list its clients"),
        (1, ["a.test"], 'accept_proxy = "127.0.0.1"', 1, "list its clients"),
        (1, ["a.test"], 'redirect = "/"', 1, "use a second listener"),
        (1, ["a.test"], 'mode = "tcp"', 1, "no effect in mode tcp"),
        (1, [], "", 1, "no destinations"),
        (1, ["https://a.test"], "", 1, 'expected "example.org"'),
        (1, ["127.1"], "", 1, "is not an address"),
        (1, ["0.0.0.0/0"], "", 0, "also opens this machine"),
        (1, ["localhost:8001"], "", 0, 'as in "127.0.0.1:8001"'),
    ],
)
def test_a_forward_proxy_is_checked(check, listen, destinations, more, code, said):
    found, lines = check(PROXY.format(listen, destinations, more))
    assert found == code and said in "\n".join(lines)


def paths_of(table):
    for name, key in keys_of(table).items():
        yield (name,)
        yield from ((name, *path) for path in (paths_of(key.table) if key.table else ()))


@pytest.mark.slow
def test_no_value_of_any_key_ends_in_a_traceback(tmp_path):
    good, accepted = tomllib.loads(SMALL.format("", "")), 0
    for (section, entry), table in (("listeners", 0), ListenerSettings), (("pools", "web"), PoolSettings):
        for path in paths_of(table):
            for value in "", "\0é", "web", -1, 1, 10**30, float("nan"), True, [], [[]], [{}], {}, {"a": 1}:
                for name in reversed(path):
                    value = {name: value}
                document = copy.deepcopy(good)
                document[section][entry] |= value
                with suppress(ConfigError):
                    accepted += bool(list(explain(configuration_of(document, files_in(tmp_path), "lb.toml"))))
    assert accepted > 50


def test_the_example_and_the_files_of_the_reference_are_good(check):
    shown = re.findall(r"(?<!mini.toml -->\n)```toml\n(.*?)```", (LB.parent / "docs/lb.md").read_text(), re.S)
    assert shown
    for code, lines in map(check, [*shown, CliRunner().invoke(main, ["lb", "example"]).output]):
        assert code == 0 and not lines[-1].startswith("warning")


KEYED = 'idempotency.who = "anyone"'
IN_MEMORY = '[server]\nstore = "memory"\n'


@pytest.mark.parametrize("listener", [KEYED, f'routes = [{{ pool = "web", {KEYED} }}]'], ids=["listener", "route"])
def test_check_refuses_idempotency_unless_a_store_is_named(check, listener):
    content = SMALL.format(listener, "")
    code, lines = check(content)
    assert code == 1
    assert lines[0].startswith("lb.toml: idempotency needs a store")
    code, _ = check(IN_MEMORY + content)
    assert code == 0


def test_a_start_and_a_reload_refuse_idempotency_until_a_store_is_named(tmp_path):
    path = tmp_path / "lb.toml"
    content = SMALL.format(KEYED, "")
    path.write_text(content)

    def loader_with(environment):
        settings = load(PROGRAM, Arguments(str(path), False, []), environment)
        return _loader(SimpleNamespace(settings=settings, config_file=str(path)), {})

    assert loader_with({"MINI_LB_STORE": "memory"})()
    read = loader_with({})
    with pytest.raises(ConfigError, match="idempotency needs a store"):
        read()
    path.write_text(IN_MEMORY + content)
    assert read()
    path.write_text(IN_MEMORY.replace("memory", "redis://localhost") + content)
    with pytest.raises(ConfigError, match="needs a restart"):
        read()


def test_settings_lists_every_key():
    output = CliRunner().invoke(main, ["lb", "settings"]).output
    assert [
        path for table in (ListenerSettings, PoolSettings) for path in paths_of(table) if path[-1] not in output
    ] == []


def test_settings_breaks_no_word():
    text = " ".join(CliRunner().invoke(main, ["lb", "settings"]).output.split())
    for table in (ListenerSettings, PoolSettings):
        for key in all_keys_of(table):
            assert " ".join(key.doc.split()) in text


def all_keys_of(table):
    """Yield the keys of a table, and those of the tables inside it."""
    for key in keys_of(table).values():
        yield key
        if key.table is not None:
            yield from all_keys_of(key.table)


def test_settings_names_the_defaults_that_are_applied_later():
    """Some keys are None unless the file has them, so their meanings must name the defaults."""
    text = " ".join(CliRunner().invoke(main, ["lb", "settings"]).output.split())
    assert "local (the default), open or closed" in text
    assert f"remembered ({REMEMBERED_SECONDS / 60:.0f}m by default)" in text
