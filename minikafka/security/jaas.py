"""JAAS, the text in which Java programs are told names and passwords.

    sasl.jaas.config    org.apache.kafka.common.security.plain.PlainLoginModule required
                            username="ann" password="secret"       the login of this program, when it dials
                            user_ann="secret" user_bob="other";    the users whom it accepts with PLAIN

    a file              KafkaServer { MODULE required OPTIONS; MODULE required OPTIONS; };  KafkaClient { ... };

An error names no part of the text, because any part may be a password.

Source: `javax.security.auth.login.Configuration`; Kafka `JaasConfig`.
"""

import re
from collections import deque
from typing import NamedTuple

PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"
FLAGS = ("required", "requisite", "sufficient", "optional")
TOKEN = re.compile(
    r"""[\0- ]++ | //[^\r\n]*+ | /\*.*?\*/
      | (?P<sign>[{};=])
      | "(?P<double>(?:[^"\\\r\n]|\\.)*)"
      | '(?P<single>(?:[^'\\\r\n]|\\.)*)'
      | (?P<word>[^\0- {};="'/]++)""",
    re.VERBOSE | re.DOTALL,
)
ESCAPE = re.compile(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))", re.DOTALL)
ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
PLACEHOLDER = re.compile(r"\$\{.*\}", re.DOTALL)


class Module(NamedTuple):
    """One entry: the name of a Java class, and its options."""

    name: str
    options: dict[str, str]


class Tokens:
    """The words and signs of a text, without its comments.  All methods raise ValueError."""

    def __init__(self, text: str) -> None:
        self.left: deque[tuple[str, str]] = deque()  # a sign and "", or "" and a word
        # A properties file escapes a character such as an emoji in two halves, which must become one again.
        text = text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
        position = 0
        while position < len(text):
            if (match := TOKEN.match(text, position)) is None:
                raise ValueError("invalid JAAS text: a quotation or a comment does not end")
            position = match.end()
            if match.lastgroup == "sign":
                self.left.append((match[0], ""))
            elif match.lastgroup is not None:
                self.left.append(("", ESCAPE.sub(_unescaped, match[match.lastgroup])))

    def skip(self, sign: str) -> bool:
        """Return whether `sign` comes next, and take it if so."""
        if self._next_sign() != sign:
            return False
        self.left.popleft()
        return True

    def take(self, sign: str, expected: str) -> str:
        """Take `sign`.  If `sign` is empty, take a word and return it."""
        if self._next_sign() != sign:
            raise ValueError(f"invalid JAAS text: expected {expected}")
        _, word = self.left.popleft()
        return word

    def _next_sign(self) -> str | None:
        """Return the sign that comes next, "" if a word comes next, or None at the end."""
        if not self.left:
            return None
        sign, _ = self.left[0]
        return sign

    def module(self) -> Module:
        """Parse one login module: `Class required name=value ... ;`."""
        module = Module(self.take("", "the class of a login module"), {})
        if self.take("", "`required` after the class").lower() not in FLAGS:
            raise ValueError("invalid JAAS text: expected `required` after the class")
        while not self.skip(";"):
            name = self.take("", "an option or `;`")
            self.take("=", "`=` after the name of an option")
            module.options[name] = self.take("", "a value after `=`")
        return module


def _unescaped(escape: re.Match[str]) -> str:
    octal, letter = escape.groups()
    return chr(int(octal, 8)) if octal else ESCAPES.get(letter, letter)


def read_setting(text: str) -> Module:
    """Return the module in a value of sasl.jaas.config.  Raises ValueError."""
    tokens = Tokens(text)
    module = tokens.module()
    if tokens.left:
        raise ValueError("invalid JAAS text: expected one login module, and nothing after its `;`")
    return module


def read_file(text: str) -> dict[str, list[Module]]:
    """Return the modules of each section of a file.  Raises ValueError."""
    tokens = Tokens(text)
    sections = dict[str, list[Module]]()
    while tokens.left:
        if (name := tokens.take("", "the name of a section")) in sections:
            raise ValueError("invalid JAAS text: two sections have the same name")
        modules = sections[name] = []
        tokens.take("{", "`{` after the name of a section")
        while not tokens.skip("}"):
            modules.append(tokens.module())
        tokens.take(";", "`;` after `}`")
    return sections


def refuse_placeholders(modules: list[Module]) -> None:
    """Raise ValueError if a value in these modules of a file is one that Java would replace."""
    if any(PLACEHOLDER.search(value) for module in modules for value in module.options.values()):
        raise ValueError(
            "Java replaces ${NAME} in a JAAS file by a system property, and minikafka has none: write the value itself, "
            "or set listener.name.LISTENER.MECHANISM.sasl.jaas.config in the environment"
        )
