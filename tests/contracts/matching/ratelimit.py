"""The limiter's matchers.  Behind a middleware the web server limits a request's head; uvicorn with h11 allows 64 KB."""

from chaos.planted import Change
from ratelimit.config.rules_file import read_rules
from ratelimit.idempotency import field
from ratelimit.matching import client_address, paths
from ratelimit.matching.callers import Request
from tests.contracts.matching.cases import KB, Matcher, filled

HEAD = 64 * KB
ACCENTS = "/a" + "\u0301" * (HEAD // 4 - 1) + "\u0316" * (HEAD // 4)  # their normal order is the other way round


def rule(pattern, start, repeated, end="", size=HEAD):
    def is_limited(path):
        rules = read_rules(f'[[rules]]\nname = "r"\nlimit = "1/s"\npath = "{pattern}"', warn=len)
        return bool(rules.asks(Request("GET", path, "203.0.113.9", target=paths.if_ambiguous(path))).asks)

    return Matcher(is_limited, filled(size, start, repeated, end), False)


def forwarded(start, repeated, end=""):
    text = filled(HEAD, start, repeated, f"{end},for=203.0.113.9")
    return Matcher(lambda chain: client_address.forwarded_for(chain)[0], text, "203.0.113.9")


def content(kind):
    return field.content_of(field.Request("POST", b"/", [(b"content-type", kind)], b"body"))


MATCHERS = {
    "stars in one segment": rule("/img/*-*-*.png", "/img/", "-"),
    "two stars": rule("/img/*-*.png", "/img/", "-"),
    "double stars": rule("/**/api/**/files/**/edit", "", "/api/files"),
    "a star after a double star": rule("**a*b", "/", "a"),
    "whole segments after a double star": rule("/**/{a}/*/edit", "", "/" + "a" * 99),
    "a path with several readings": rule("/**/*-*.png", "/a%2Fb/..", "/-" * 9 + "-" * 99, "#"),
    "accents": rule("/login", ACCENTS, "a", size=len(ACCENTS)),
    "an open quote in Forwarded": forwarded('"', '\\"'),
    "spaces in Forwarded": forwarded(";", " ", "fo"),
    "X-Forwarded-For": Matcher(client_address.x_forwarded_for, "," * HEAD, []),
    "an idempotency key": Matcher(
        lambda key: field.key_of([(field.FIELD, key)]), filled(HEAD, b'"', b'\\"'), field.KeyMalformed
    ),
    "a boundary": Matcher(content, filled(HEAD, b"multipart/mixed", b";" + b" " * 99 + b'boundary=""'), b"body"),
}
BY_RE_ALONE = Change(paths.Where.matches, "len(spelling) <= longest", "True")
PLANTED_BUGS = {
    "stars in one segment": BY_RE_ALONE,
    "a star after a double star": Change(paths._choices_in, "len(whole_segments)", 'parts.count("*")'),
    "accents": Change(paths.composed, "len(text) ** 2 > STEPS_MAX", "False"),
    "an open quote in Forwarded": Change(
        client_address._is_whole, "WHOLE.fullmatch(text) is not None", 'not ELEMENT.sub("", text).strip(", ")'
    ),
}
