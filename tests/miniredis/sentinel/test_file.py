"""sentinel.conf: what a sentinel reads from it, what it refuses, and what it writes into it."""

import errno
import logging
import os
import socket
import stat
from types import SimpleNamespace

import pytest

from miniredis.sentinel import main, saved_state
from miniredis.sentinel.options import OPTIONS
from serving.background import Background
from serving.config import SettingError
from serving.program import StartError
from tests.miniredis.sentinel.harness import ANN, IPS, ME, ONE, TWO, Harness

LINES = [
    f"myid {ME}",
    "current-epoch 9",
    "resolve-hostnames yes",
    "announce-hostnames yes",
    "monitor shop one 6379 2",
    "down-after-milliseconds shop 3000",
    "config-epoch shop 7",
    "leader-epoch shop 8",
    "known-replica shop two 6379",
    f"known-sentinel shop {IPS[ANN]} 26379 {ANN}",
    "rename-command shop CONFIG other",
]


def written_after_reading(lines):
    harness = Harness()
    harness.text = "\n".join(f"sentinel {line}" for line in lines)
    return [line.removeprefix("sentinel ") for line in saved_state.lines_of(harness.restarted())]


@pytest.mark.parametrize("order", [list, reversed])
def test_the_whole_state_is_written_as_it_was_read_in_whichever_order(order):
    assert written_after_reading(order(LINES)) == LINES


@pytest.mark.parametrize(
    ("more", "changed"),
    [
        ("current-epoch 3", []),
        ("CONFIG-EPOCH shop 12", ["current-epoch 12", "config-epoch shop 12"]),
        ("known-replica shop one 6379", []),
        (f"known-sentinel shop {IPS[ME]} 26379 {ME}", []),
        (f"monitor shop {TWO} 1 3", ["monitor shop one 6379 3"]),
        ("rename-command shop config third", ["rename-command shop CONFIG third"]),
    ],
)
def test_a_further_line_changes_only_what_it_may(more, changed):
    assert [line for line in written_after_reading([*LINES, more]) if line not in LINES] == changed


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("sentinel current-epoch -1", "not an integer"),
        ("sentinel leader-epoch shop x", "not an integer"),
        ("sentinel nosuch shop 1", "unknown directive"),
        ("sentinel nosuch other", "unknown directive"),
        ("sentinel announce-port -1", "between 0 and 65535"),
        ("sentinel master-reboot-down-after-period shop -1", "master-reboot-down-after-period"),
        (f"sentinel known-sentinel shop {TWO} 26379 short", "40 letters"),
        ("user ann on >word resetchannels +@all", "all rights or none"),
        ("user ann on >word nopass &* +@all", "all rights or none"),
        ("requirepass word\nuser default on >other &* +@all", "overrule requirepass"),
        ("port 0", "between 1 and 65535"),
    ],
)
def test_a_wrong_line_refuses_the_start(line, reason):
    with pytest.raises(SettingError, match=reason):
        Harness(head=line)


@pytest.mark.parametrize(
    ("lines", "host", "port", "address"),
    [
        ([], TWO, "1", (TWO, f"{TWO}:1")),
        ([], TWO, "65535", (TWO, f"{TWO}:65535")),
        ([], "0:0::1", "1", ("::1", "[::1]:1")),
        *(([], TWO, port, None) for port in ("0", "65536", "000001", "x")),
        ([], "two", "1", None),
        ([], "fe80::1%\n", "1", None),
        (["resolve-hostnames yes"], "nowhere", "1", ("", "nowhere:1")),
        (["resolve-hostnames yes"], "no where", "1", None),
        (["resolve-hostnames yes"], "two", "1", (TWO, f"{TWO}:1")),
        (["resolve-hostnames yes", "announce-hostnames yes"], "two", "1", (TWO, "two:1")),
    ],
)
def test_an_address_is_an_ip_address_or_a_name_that_may_be_resolved_and_a_port(lines, host, port, address):
    found = Harness(*lines).sentinel.address(host, port)
    assert (found and (found.ip, str(found))) == address


def test_a_server_is_the_same_under_its_name_and_its_ip_address():
    sentinel = Harness("resolve-hostnames yes", "announce-hostnames yes").sentinel
    addresses = [sentinel.address(*words) for words in (("one", "6379"), (ONE, "6379"), ("one", "2"), ("two", "6379"))]
    assert list(map(sentinel.groups["shop"].has_master_at, addresses)) == [True, True, False, False]


def test_harmless_lines_of_redis_conf_and_of_redis_6_0_are_accepted():
    harness = Harness(
        head='user default on nopass ~* +@all\nlatency-tracking yes\nappendonly no\nmasterauth x\nsave ""'
    )
    assert harness.ask("PING") == "PONG"
    assert harness.sentinel.settings.without_effect == ["save", "appendonly", "masterauth"]


def test_a_rewrite_replaces_only_the_sentinel_lines_and_the_signature():
    text = f"# sentinel x\r\n  SENTINEL myid x\rport 1\n{saved_state.SIGNATURE}\nsentinel current-epoch 1\n\n"
    assert saved_state.rewritten(text, ["new"]) == f"# sentinel x\nport 1\n{saved_state.SIGNATURE}\nnew\n"


def test_a_file_may_name_a_master_only_once():
    text = "sentinel monitor\nsentinel myid a\nuser monitor a\nsentinel monitor a\nsentinel monitor b\n"
    assert len(list(main.read_file(text, "sentinel.conf", None))) == 5
    with pytest.raises(SettingError, match="Duplicate master name"):
        list(main.read_file(text + "sentinel MONITOR a\n", "sentinel.conf", None))


def test_a_name_resolves_to_its_ipv4_address_first(monkeypatch):
    def look_up(host, port, type):
        if host == "unknown for now":
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        if host != "both":
            raise socket.gaierror
        return [(socket.AF_INET6, type, 6, "", ("::1", 0, 0, 0)), (socket.AF_INET, type, 6, "", (ONE, 0))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    assert [main.resolve("both"), main.resolve("nowhere"), main.resolve("unknown for now")] == [ONE, None, ""]


def process(config_file, folder):
    settings = OPTIONS.load()
    settings.dir = folder
    return SimpleNamespace(settings=settings, config_file=config_file, background=Background(), request_stop=None)


def test_the_file_stays_where_it_was_named_and_is_private_and_other_files_are_not(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "work").mkdir()
    (tmp_path / "before").touch()
    main.build(process("sentinel.conf", "work")).store(["sentinel current-epoch 1"])
    open("after", "w").close()
    modes = [stat.S_IMODE((tmp_path / name).stat().st_mode) for name in ("sentinel.conf", "work/after", "before")]
    assert modes == [0o600, modes[2], modes[2]]


@pytest.mark.parametrize(
    ("file", "reason"), [("", "keeps its state in its file"), ("x.conf", "cannot enter the folder")]
)
def test_a_sentinel_needs_its_file_and_its_folder(file, reason, tmp_path):
    with pytest.raises(StartError, match=reason):
        main.build(process(file, str(tmp_path / "missing")))


@pytest.mark.parametrize(("call", "code"), [("rename", errno.EBUSY), ("open", errno.EACCES)])
def test_a_file_that_cannot_be_replaced_is_written_in_place(call, code, tmp_path, monkeypatch, caplog):
    def refuse(*arguments):
        raise OSError(code, os.strerror(code))

    monkeypatch.chdir(tmp_path)
    (file := tmp_path / "sentinel.conf").write_text("port 1\n")
    server = main.build(process("sentinel.conf", "."))
    monkeypatch.setattr(server.disk, call, refuse)
    for line in ("sentinel current-epoch 1000", "sentinel myid a"):
        server.store([line])
        assert file.read_text() == f"port 1\n{saved_state.SIGNATURE}\n{line}\n"
    assert (list(tmp_path.iterdir()), caplog.text.count("written in place")) == ([file], 1)


def test_the_level_of_the_log_follows_its_setting(tmp_path, monkeypatch, caplog):
    caplog.set_level("INFO")
    monkeypatch.chdir(tmp_path)
    main.build(process("sentinel.conf", ".")).sentinel.own_settings.set({"loglevel": "warning"})
    assert logging.getLogger().level == logging.WARNING
