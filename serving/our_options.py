"""Options that all our servers have and the real ones lack.  Each table includes them, marked `ours`."""

from serving.config import Option
from serving.kinds import Choice, Integer, Seconds, Text

OUR_OPTIONS = [
    Option(
        "log-format",
        Choice,
        "human",
        "The format of a log line: text for people, or a JSON object.",
        choices=("human", "json"),
        mutable=False,
        ours=True,
    ),
    Option(
        "admin-port",
        Integer,
        0,
        "Port of /metrics and /health; 0 means none.",
        minimum=0,
        maximum=65535,
        mutable=False,
        ours=True,
    ),
    Option("admin-bind", Text, "127.0.0.1", "Address of the admin port.", mutable=False, ours=True),
    Option(
        "allowed-hosts",
        Text,
        "",
        "Host names besides localhost by which a browser may reach the admin and API ports on loopback; * means all.",
        mutable=False,
        ours=True,
    ),
    Option(
        "ready-file",
        Text,
        "",
        "A file with the server's addresses. It appears when clients can connect, and is removed at exit.",
        mutable=False,
        ours=True,
    ),
    Option(
        "drain-seconds",
        Seconds,
        5,
        "How long a graceful shutdown waits for clients to read their last replies.",
        minimum=0,
        maximum=3600,
        ours=True,
    ),
]
