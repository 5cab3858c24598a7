"""A client's text stays text, and refused logins do not flood the log.

All servers log through serving/logs.py and export metrics through serving/admin.py, so these shared writers are tested.
"""

import json
import logging
from urllib.parse import urlsplit

import pika
import pytest

from cli.kafka.groups import print_table
from lab.events import event_in, time_of
from mini_infra.testing import Rabbit
from serving.admin import Metric
from serving.logs import LINES_BURST, HumanFormatter, JsonFormatter
from tests.contracts import web
from tooling.terminal import table

FORGED = "a\x1b[2J\x9b\r\n2026-03-01 09:30:02.500 notice  raft: Eve leads [elected, raft/driver.py:1]"
FORGED_JSON = '\udce9\n{"time": "2026-03-01T09:30:00Z", "event": "elected", "message": "", "source": ""}'


@pytest.mark.parametrize("formatter", [HumanFormatter, JsonFormatter])
@pytest.mark.parametrize("text", [FORGED, FORGED_JSON], ids=["line", "json"])
@pytest.mark.parametrize("place", ["warning", "error", "traceback", "event"])
def test_a_text_in_the_log_forges_no_record_and_no_event(formatter, text, place):
    fields = {
        "warning": {},
        "error": {"levelno": logging.ERROR},
        "traceback": {"exc_info": (ValueError, ValueError(text), None)},
        "event": {"event": "joined"},
    }[place]
    usual = {"name": "server", "levelno": logging.WARNING, "pathname": __file__, "msg": text}
    lines = formatter().format(logging.makeLogRecord(usual | fields)).split("\n")
    kinds = [event.kind for line in lines if (event := event_in("node", line))]
    assert kinds == (["joined"] if place == "event" else [])
    assert [line for line in lines if time_of(line)] == lines[:1]
    assert "".join(lines).isprintable()


def test_the_json_log_keeps_the_text():
    text = FORGED + FORGED_JSON + "\U000e0001"
    assert json.loads(JsonFormatter().format(logging.makeLogRecord({"msg": text})))["message"] == text


def test_a_label_is_escaped():
    metric = Metric("ready", "gauge", "", lambda: {("caf\udce9\x1b",): 1, ("café",): 2}, ("queue",))
    assert [sample.labels["queue"] for sample in metric.family("x").samples] == [r"caf\udce9\x1b", "café"]


def test_a_cell_of_a_table_is_escaped(capsys):
    rows = [["a\n\x1b"]]
    print_table(["NAME"], rows)
    assert capsys.readouterr().out.splitlines() == table(["NAME"], rows).splitlines() == ["NAME", r"a\n\x1b"]


@pytest.mark.processes
def test_rabbit_logs_who_was_refused_but_not_a_whole_flood():
    def connect(user, password, vhost="/"):
        login = pika.PlainCredentials(user, password)
        return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", server.port, vhost, login))

    flood = LINES_BURST + 500
    with Rabbit() as server, web.connected(urlsplit(server.management_url).port) as http:
        for _ in range(flood):
            web.ask_on(http, "GET", "/api/whoami", login="eve:hunter2")
        for login in (("ann\x1b", "hunter2"), ("guest", "guest", FORGED)):
            with pytest.raises(pika.exceptions.AMQPConnectionError):
                connect(*login)
        web.ask_on(http, "PUT", "/api/permissions/%2F/guest", {"configure": "", "write": "", "read": ""})
        web.ask_on(http, "PUT", "/api/queues/%2F/jobs", {})
        with connect("guest", "guest") as connection, pytest.raises(pika.exceptions.ChannelClosedByBroker):
            connection.channel().queue_declare("jobs")
        log = server.log

    assert LINES_BURST <= log.count("HTTP access refused for user 'eve': invalid credentials") < flood
    assert r"PLAIN login refused for user 'ann\x1b': invalid credentials" in log
    assert "HTTP access refused for user 'guest': ACCESS_REFUSED" in log
    assert "channel 1 of user 'guest' closed: ACCESS_REFUSED" in log
    assert r"vhost a\x1b[2J\x9b\r\n2026" in log
    assert "hunter2" not in log
