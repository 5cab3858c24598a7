"""What RabbitMQ 4.2.5 answers where it differs from 3.13: stories of clients, and requests to its management API.

python -m tests.golden.rabbit.four      ask again, with conda-forge's rabbitmq-server 4.2 first on the PATH

four.txt, four.json    RabbitMQ denies the deprecated features
four_defaults.txt      it has its default settings
four_again.json        the steps of stories/ that it answers otherwise than 3.10.8, with its answers
four_differences.tsv   where ours still differs with `rabbitmq_version = 4.2`
"""

import json
import urllib.error
import urllib.request
from base64 import b64encode
from pathlib import Path
from typing import Any

from tests.golden.rabbit.play import STORIES as THEMES
from tests.golden.rabbit.play import Story, play, read_stories, write_stories
from tests.golden.rabbit.real import TIMEOUT_S, RealWorld
from tooling.processes.rabbit import rabbitmq_server

STORIES, ANSWERS = Path(__file__).with_name("four.txt"), Path(__file__).with_name("four.json")
DEFAULTS, AGAIN = Path(__file__).with_name("four_defaults.txt"), Path(__file__).with_name("four_again.json")
DENIED = ("transient_nonexcl_queues", "global_qos", "queue_master_locator")
SETTINGS = {f"deprecated_features.permit.{name}": "false" for name in DENIED}
OUR_SETTINGS = SETTINGS | {"default_delivery_limit": "20"}

QUORUM = {"x-queue-type": "quorum"}
LEADERLESS = "quorum-queues-without-elected-leaders"
CHECKS = (
    "is-in-service",
    "ready-to-serve-clients",
    "below-node-connection-limit",
    "reached-target-cluster-size",
    "metadata-store/initialized",
    "metadata-store/initialized/with-data",
    f"{LEADERLESS}/all-vhosts",
    f"{LEADERLESS}/all-vhosts/pattern/q",
    f"{LEADERLESS}/vhost/%2F",
    f"{LEADERLESS}/vhost/%2F/pattern/q",
    f"{LEADERLESS}/vhost/none",
    "protocol-listener/amqp,http",
)
Request = tuple[str, str, Any, str]
"""The method, the path, the body, and the user.  The user `nobody` sends no login."""


def requests() -> list[Request]:
    """Return what both brokers are asked, in this order."""

    def policy(kind: str, name: str, definition: dict[str, Any]) -> Request:
        body = {"pattern": f"^{name}$", "definition": definition, "apply-to": "queues"}
        return "PUT", f"/{kind}/%2F/{name}", body, "guest"

    asked: list[Request] = [("PUT", "/users/ann", {"password": "ann", "tags": "management"}, "guest")]
    asked += [("GET", f"/health/checks/{check}", None, user) for check in CHECKS for user in ("guest", "ann", "nobody")]
    asked += [
        ("PUT", "/queues/%2F/transient", {"durable": False}, "guest"),
        ("PUT", "/queues/%2F/located", {"durable": True, "arguments": {"x-queue-master-locator": "random"}}, "guest"),
        policy("policies", "located", {"queue-master-locator": "client-local"}),
        policy("policies", "text", {"delivery-limit": "3"}),
        ("GET", "/queues/%2F/transient", None, "guest"),
    ]
    # The limit that results from an argument, a policy and an operator policy.
    for number, (argument, of_policy, of_operator) in enumerate(
        (a, p, o) for a in (None, -1, 30) for p in (None, -1, 40) for o in (None, -2, 25, 50)
    ):
        name = f"q{number}"
        for kind, limit in ("policies", of_policy), ("operator-policies", of_operator):
            asked += [] if limit is None else [policy(kind, name, {"delivery-limit": limit})]
        arguments = QUORUM | ({} if argument is None else {"x-delivery-limit": argument})
        asked.append(("PUT", f"/queues/%2F/{name}", {"durable": True, "arguments": arguments}, "guest"))
    return asked + [("GET", f"/queues/%2F/q{each}", None, "guest") for each in range(number + 1)]


def ask(port: int, request: Request) -> list[Any]:
    """Return the request in short, the status, and the body.  Of a queue, only what is about its limit is kept."""
    method, path, body, user = request
    headers = {"Content-Type": "application/json"}
    if user != "nobody":
        headers["Authorization"] = "Basic " + b64encode(f"{user}:{user}".encode()).decode()
    data = None if body is None else json.dumps(body).encode()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        asked = urllib.request.Request(f"http://127.0.0.1:{port}/api{path}", data, headers, method=method)
        response = opener.open(asked, timeout=TIMEOUT_S)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        value = json.loads(response.read() or "null")
    if response.status == 401:
        value = None
    elif response.status == 200 and path.startswith("/queues"):
        value = {name: value.get(name) for name in ("delivery_limit", "effective_policy_definition")}
    elif response.status == 200 and "protocols" in value:  # RabbitMQ also listens for other nodes, and for Prometheus
        value["protocols"] = sorted({"amqp", "http"} & {*value["protocols"]})
    return [f"{user} {method} {path}", response.status, value]


def stories_with_defaults() -> list[tuple[str, Story]]:
    """Return each story that RabbitMQ 4.2.5 was told with its default settings, with its theme and with those answers."""
    told = [(path.stem, story) for path in (*sorted(THEMES.glob("*.txt")), DEFAULTS) for story in read_stories(path)]
    by_title = {(theme, story.title): story for theme, story in told if story.title}
    for theme, title, index, text, answers in json.loads(AGAIN.read_text()):
        line = by_title[theme, title].lines[index]
        assert line.text == text, f"the story {title!r} has changed, so record it again"
        line.answers = answers
    return [(theme, story) for (theme, _), story in by_title.items()]


def record(path: Path, world: RealWorld) -> None:
    stories = read_stories(path)
    for story in stories:
        for line, heard in play(story, world):
            line.answers = heard
    write_stories(path, stories)


def write_rows(path: Path, rows: list[Any]) -> None:
    path.write_text("[\n" + ",\n".join(map(json.dumps, rows)) + "\n]\n")


def record_with_defaults() -> None:
    with rabbitmq_server(management=True) as rabbit:
        world, rows = RealWorld(rabbit.port, rabbit.management_port, rabbit), []
        record(DEFAULTS, world)
        for path in sorted(THEMES.glob("*.txt")):
            for story in read_stories(path):
                for line, heard in play(story, world):
                    if heard != line.answers:
                        index = next(index for index, each in enumerate(story.lines) if each is line)
                        rows.append([path.stem, story.title, index, line.text, heard])
    write_rows(AGAIN, rows)


def record_with_denied_features() -> None:
    with rabbitmq_server(*map("=".join, SETTINGS.items()), management=True) as rabbit:
        world = RealWorld(rabbit.port, rabbit.management_port, rabbit)
        record(STORIES, world)
        asked = requests()
        first_look = asked.index(("GET", "/queues/%2F/q0", None, "guest"))
        answers = [ask(rabbit.management_port, request) for request in asked[:first_look]]
        world.wait(12_000)  # the API shows a queue's limit only after its statistics were collected
        answers += [ask(rabbit.management_port, request) for request in asked[first_look:]]
    write_rows(ANSWERS, answers)


if __name__ == "__main__":
    record_with_defaults()
    record_with_denied_features()
