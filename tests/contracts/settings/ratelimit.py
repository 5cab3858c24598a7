"""The settings of the limiter: its options, and the sections of a file of rules."""

from mini_infra.testing import RateLimiter
from ratelimit.config import rules_schema
from tests.contracts.settings.tables import Code, by_key

SOURCE = Code(
    ("ratelimit",),
    passive=("*/rules_schema.py", "ratelimit/service/answers.py"),
)
HARMLESS, VALUES, RUNNING = {}, {}, {}

SECTIONS = {name: keys for name, keys in vars(rules_schema).items() if name.isupper() and isinstance(keys, dict)}
del SECTIONS["HOMES"], SECTIONS["VARIANTS"]


def reads_of(key):
    """The keys of a limit become the fields of a `Limit`.  The options are read as `server.NAME`."""
    if key in rules_schema.HOW_MUCH:
        return [(key, r"ratelimit/(algorithms|stores)/.*: limit"), (key, "ratelimit/limit.py: self")]
    return [(key, "ratelimit/service/options.py: text") if key == "server" else by_key(key, ".*/rules_file.py")]


def on_example(text):
    return RateLimiter(rules=text)


TABLES = {name: {key: reads_of(key) for key in keys} for name, keys in SECTIONS.items()}
