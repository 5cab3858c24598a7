"""What a client of the management API asks, one request after the other, and what the real RabbitMQ 3.13.7 answered.

    python -m tests.minirabbit.management.story http://guest:guest@127.0.0.1:15672     ask a real one again

Everything happens in the virtual host `judged`, which is created first and deleted last.
"""

import json
import sys
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import urlsplit
from urllib.request import HTTPBasicAuthHandler, HTTPPasswordMgrWithDefaultRealm, Request, build_opener

RECORDED = Path(__file__).with_name("recorded.json")

Q, X, TOPICS = "/queues/judged", "/exchanges/judged", "/topic-permissions/judged/guest"
ALL = {"configure": ".*", "write": ".*", "read": ".*"}
MESSAGE = {
    "routing_key": "eu.order",
    "properties": {"delivery_mode": 2, "headers": {"a": 1}, "content_type": "text/plain"},
    "payload": "hello",
    "payload_encoding": "string",
}
GET = {"count": 5, "ackmode": "ack_requeue_true", "encoding": "auto"}

STEPS = [
    ("PUT", "/vhosts/judged", {"description": "for a test", "tags": "a,b"}),
    ("PUT", "/vhosts/judged", None),
    ("PUT", "/permissions/judged/guest", ALL),
    ("GET", "/permissions/judged/guest", None),
    ("PUT", "/permissions/judged/nobody", ALL),
    ("PUT", "/permissions/judged/guest", {"configure": ""}),
    ("GET", "/vhosts/none", None),
    # Queues.
    ("PUT", f"{Q}/jobs", {"durable": True, "arguments": {"x-max-length": 10}}),
    ("PUT", f"{Q}/jobs", {"durable": True, "arguments": {"x-max-length": 10}}),
    ("PUT", f"{Q}/jobs", {"durable": False}),
    ("PUT", f"{Q}/amq.mine", {}),
    ("PUT", f"{Q}/wrong", {"arguments": {"x-message-ttl": "a"}}),
    ("PUT", f"{Q}/plain", None),
    ("GET", f"{Q}/jobs", None),
    ("GET", f"{Q}/none", None),
    ("GET", "/queues/none", None),
    ("GET", f"{Q}?columns=name,arguments", None),
    ("GET", f"{Q}?page=1&page_size=1&columns=name", None),
    ("GET", f"{Q}?page=2&page_size=1&columns=name&sort=name&sort_reverse=true", None),
    ("GET", f"{Q}?page=1&name=pla&columns=name", None),
    ("GET", f"{Q}?page=9", None),
    ("GET", f"{Q}?page=a", None),
    # Exchanges and bindings.
    ("PUT", f"{X}/news", {"type": "topic", "durable": True}),
    ("PUT", f"{X}/news", {"type": "direct", "durable": True}),
    ("PUT", f"{X}/other", {}),
    ("GET", f"{X}/news", None),
    ("GET", f"{X}?columns=name,type,internal", None),
    ("POST", "/bindings/judged/e/news/q/jobs", {"routing_key": "eu.*"}),
    ("POST", "/bindings/judged/e/news/q/none", {"routing_key": "a"}),
    ("POST", "/bindings/judged/e/news/e/other", {"routing_key": "#"}),
    ("GET", "/bindings/judged", None),
    ("GET", f"{Q}/jobs/bindings", None),
    ("GET", f"{X}/news/bindings/source", None),
    ("GET", f"{X}/other/bindings/destination", None),
    ("GET", "/bindings/judged/e/news/q/jobs", None),
    ("GET", "/bindings/judged/e/news/q/jobs/eu.%252A", None),
    ("GET", "/bindings/judged/e/news/q/jobs/none", None),
    # Messages.
    ("POST", f"{X}/news/publish", MESSAGE),
    ("POST", f"{X}/news/publish", {**MESSAGE, "routing_key": "nowhere"}),
    ("POST", f"{X}/none/publish", MESSAGE),
    ("POST", f"{X}/news/publish", {"routing_key": "a"}),
    (
        "POST",
        f"{X}/amq.default/publish",
        {**MESSAGE, "routing_key": "jobs", "payload": "/w==", "payload_encoding": "base64"},
    ),
    ("POST", f"{Q}/jobs/get", GET),
    ("POST", f"{Q}/jobs/get", {**GET, "count": 1, "ackmode": "ack_requeue_false", "truncate": 2}),
    ("POST", f"{Q}/jobs/get", {"count": 1}),
    ("DELETE", f"{Q}/jobs/contents", None),
    ("POST", f"{Q}/jobs/get", GET),
    # The rules of AMQP hold here too.
    ("PUT", f"{X}/inner", {"type": "fanout", "internal": True}),
    ("POST", f"{X}/inner/publish", MESSAGE),
    ("PUT", f"{Q}/full", {"durable": True, "arguments": {"x-max-length": 1, "x-overflow": "reject-publish"}}),
    *[("POST", f"{X}/amq.default/publish", {**MESSAGE, "routing_key": "full"})] * 2,
    ("POST", f"{X}/news/publish", {**MESSAGE, "properties": {"reply_to": "amq.rabbitmq.reply-to"}}),
    ("POST", "/bindings/judged/e/amq.default/q/jobs", {"routing_key": "a"}),
    ("PUT", "/permissions/judged/guest", dict.fromkeys(ALL, "^ann")),
    ("PUT", f"{X}/ann.x", {"arguments": {"alternate-exchange": "news"}}),
    ("PUT", f"{Q}/ann.q", {"arguments": {"x-dead-letter-exchange": "news"}}),
    ("POST", f"{X}/news/publish", MESSAGE),
    ("POST", f"{Q}/full/get", GET),
    ("DELETE", "/permissions/judged/guest", None),
    ("PUT", f"{Q}/ann.q", {}),
    ("POST", f"{X}/news/publish", MESSAGE),
    ("PUT", "/permissions/judged/guest", ALL),
    # Limits, operator policies and parameters.
    ("PUT", "/vhost-limits/judged/max-queues", {"value": 3}),
    ("PUT", "/vhost-limits/judged/max-connections", {"value": 9}),
    ("PUT", "/vhost-limits/judged/max-queues", {"value": "3"}),
    ("PUT", "/vhost-limits/judged/max-other", {"value": 3}),
    ("PUT", f"{Q}/fourth", {}),
    ("DELETE", "/vhost-limits/judged/max-queues", None),
    ("GET", "/vhost-limits/judged", None),
    ("GET", "/parameters/vhost-limits/judged/limits", None),
    ("DELETE", "/parameters/vhost-limits/judged/limits", None),
    ("GET", "/vhost-limits/judged", None),
    ("PUT", "/parameters/shovel/judged/move", {"value": {"src-queue": "a"}}),
    ("PUT", "/operator-policies/judged/cap", {"pattern": "^a", "definition": {"max-length": -1}}),
    ("PUT", "/operator-policies/judged/cap", {"pattern": "^a", "definition": {"dead-letter-exchange": "x"}}),
    *[
        (
            "PUT",
            "/operator-policies/judged/cap",
            {"pattern": "^a", "definition": {"max-length": 2}, "apply-to": "queues"},
        )
    ]
    * 2,
    ("GET", "/operator-policies/judged/cap", None),
    ("GET", "/operator-policies/judged", None),
    *[("DELETE", "/operator-policies/judged/cap", None)] * 2,
    *[("PUT", "/global-parameters/judged", {"value": {"a": 1}})] * 2,
    ("GET", "/global-parameters/judged", None),
    *[("DELETE", "/global-parameters/judged", None)] * 2,
    ("PUT", "/users/judge-3", {"password": "x", "tags": "", "limits": {"max-channels": 1}}),
    ("PUT", "/user-limits/judge-3/max-connections", {"value": 2}),
    ("GET", "/user-limits/judge-3", None),
    ("DELETE", "/user-limits/judge-3/max-channels", None),
    ("GET", "/user-limits", None),
    ("GET", "/connections/username/judge-3", None),
    ("DELETE", "/connections/username/judge-3", None),
    ("POST", "/users/bulk-delete", {"users": ["judge-3"]}),
    ("GET", "/user-limits/judge-3", None),
    # Policies.
    ("PUT", "/policies/judged/short", {"pattern": "^a", "definition": {"max-length": -1}}),
    ("PUT", "/policies/judged/short", {"pattern": "^a"}),
    ("PUT", "/policies/judged/short", {"pattern": "^jobs", "definition": {"max-length": 5}, "apply-to": "queues"}),
    ("GET", "/policies/judged/short", None),
    ("GET", "/policies/judged", None),
    ("DELETE", "/policies/judged/short", None),
    ("DELETE", "/policies/judged/short", None),
    # Users.
    ("PUT", "/users/judge-1", {"password": "x", "tags": "monitoring"}),
    ("PUT", "/users/judge-1", {"tags": "monitoring"}),
    ("PUT", "/users/judge-2", {}),
    ("DELETE", "/users/judge-1", None),
    ("DELETE", "/users/judge-1", None),
    ("GET", "/whoami", None),
    # Topic permissions.
    ("GET", TOPICS, None),
    ("PUT", TOPICS, {"exchange": "news", "write": "^eu", "read": "^us"}),
    ("PUT", TOPICS, {"exchange": "other", "write": "", "read": ""}),
    ("PUT", TOPICS, {"exchange": "news", "write": "^eu", "read": "^eu"}),
    ("PUT", TOPICS, {"write": "^eu"}),
    ("PUT", "/topic-permissions/judged/nobody", {"exchange": "news", "write": "", "read": ""}),
    ("PUT", "/topic-permissions/none/guest", {"exchange": "news", "write": "", "read": ""}),
    ("GET", "/vhosts/none/topic-permissions", None),
    ("GET", "/users/nobody/topic-permissions", None),
    ("POST", f"{X}/news/publish", {**MESSAGE, "routing_key": "us"}),
    ("POST", f"{X}/news/publish", {**MESSAGE, "routing_key": "eu"}),
    ("POST", "/bindings/judged/e/news/q/jobs", {"routing_key": "us"}),
    ("DELETE", "/bindings/judged/e/news/e/other/%2523", None),
    ("DELETE", f"{TOPICS}/other", None),
    ("DELETE", f"{TOPICS}/other", None),
    ("GET", TOPICS, None),
    ("GET", "/users/guest/topic-permissions", None),
    ("GET", "/vhosts/judged/topic-permissions", None),
    ("DELETE", TOPICS, None),
    ("DELETE", TOPICS, None),
    ("GET", "/vhosts/judged/topic-permissions", None),
    # Health.
    ("GET", "/health/checks/alarms", None),
    ("GET", "/health/checks/virtual-hosts", None),
    ("GET", "/health/checks/protocol-listener/amqp", None),
    ("GET", "/aliveness-test/judged", None),
    # The end.
    ("DELETE", f"{Q}/jobs?if-empty=true", None),
    ("DELETE", f"{Q}/jobs", None),
    ("DELETE", f"{X}/news?if-unused=true", None),
    ("DELETE", f"{X}/news", None),
    ("DELETE", f"{X}/none", None),
    ("DELETE", "/connections/none", None),
    ("GET", "/nothing", None),
    ("DELETE", "/vhosts/judged", None),
    ("DELETE", "/vhosts/judged", None),
]


def record(address: str) -> None:
    """Ask a real broker, and write down its answers."""
    parts = urlsplit(address)
    logins = HTTPPasswordMgrWithDefaultRealm()
    base = f"http://{parts.hostname}:{parts.port}/api"
    logins.add_password(None, base, parts.username, parts.password)
    opener = build_opener(HTTPBasicAuthHandler(logins))
    answers = []
    for method, path, body in STEPS:
        data = None if body is None else json.dumps(body).encode()
        request = Request(base + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with opener.open(request) as answer:
                status, text = answer.status, answer.read()
        except HTTPError as error:
            status, text = error.code, error.read()
        answers.append([f"{method} {path}", status, json.loads(text) if text else None])
    RECORDED.write_text("[\n" + ",\n".join(json.dumps(answer) for answer in answers) + "\n]\n")


if __name__ == "__main__":
    record(sys.argv[1])
