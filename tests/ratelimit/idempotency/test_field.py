"""Reading Idempotency-Key, and building names and fingerprints."""

import json

import pytest

from ratelimit.idempotency.field import (
    KeyMalformed,
    KeyMissing,
    Request,
    anyone,
    content_of,
    cookie,
    fingerprint_of,
    header,
    key_of,
    name_of,
    user,
)
from ratelimit.idempotency.policy import Policy, PolicyError


def default_fingerprint(request):
    return fingerprint_of(request, content_of(request))


@pytest.mark.parametrize(
    ("value", "key"),
    [
        (b'"8e03978e-40d5-43e8-bc93-6894a57f9324"', b"8e03978e-40d5-43e8-bc93-6894a57f9324"),
        (b"8e03978e-40d5-43e8-bc93-6894a57f9324", b"8e03978e-40d5-43e8-bc93-6894a57f9324"),
        (b' "padded"\t', b"padded"),
        (b'"with space, comma; and \\"quotes\\" and \\\\"', b'with space, comma; and "quotes" and \\'),
        (b'"a";version=1', b"a"),
        (b'"a" ; b; c="d"', b"a"),
        (b"a+b/c==", b"a+b/c=="),
        (b"x" * 255, b"x" * 255),
    ],
)
def test_a_quoted_string_and_a_bare_word_are_keys(value, key):
    """RFC 9651 §3.3.3; the bare word is what clients sent before there was a draft."""
    assert key_of([(b"content-type", b"text/plain"), (b"idempotency-key", value)]) == key


@pytest.mark.parametrize(
    "value",
    [b"", b'""', b'"', b'"open', b'closed"', b'"a\\b"', b'"a\tb"', '"ä"'.encode(), b"a b", b"a,b", b'"a", "b"', b'"a""b"',
     b"a;b", b"a\\b", b"a\x00b", b"x" * 256, b'"' + b"x" * 256 + b'"', b'"a";x, "b"'],
)  # fmt: skip
def test_anything_else_is_malformed(value):
    with pytest.raises(KeyMalformed):
        key_of([(b"idempotency-key", value)])


def test_two_lines_are_malformed_though_they_agree():
    """draft-ietf-httpapi-idempotency-key-header-07 §2.1: not more than one."""
    with pytest.raises(KeyMalformed):
        key_of([(b"idempotency-key", b'"a"'), (b"idempotency-key", b'"a"')])


def test_no_line_is_no_key():
    with pytest.raises(KeyMissing):
        key_of([(b"x-idempotency-key", b'"a"')])


def test_a_name_tells_users_and_keys_apart_and_shows_neither():
    pairs = [(b"anna", b"1"), (b"ben", b"1"), (b"anna", b"2"), (b"anna1", b""), (b"", b"anna1")]
    names = [name_of(who, key) for who, key in pairs]
    assert len(set(names)) == len(pairs)
    assert all(len(name) == 64 and "anna" not in name for name in names)


def test_a_fingerprint_tells_requests_apart_by_method_target_and_body():
    requests = [
        Request("POST", b"/orders", [], b"book"),
        Request("PATCH", b"/orders", [], b"book"),
        Request("POST", b"/orders?x=1", [], b"book"),
        Request("POST", b"/orders", [], b"books"),
        Request("POST", b"/order", [], b"sbook"),
    ]
    assert len({default_fingerprint(request) for request in requests}) == len(requests)


def test_a_fingerprint_does_not_look_at_headers():
    """A retry may carry another date, or another trace id."""
    once, again = (Request("POST", b"/", [(b"date", date)], b"x") for date in (b"Mon", b"Tue"))
    assert default_fingerprint(once) == default_fingerprint(again)


REQUEST = Request(
    "POST",
    b"/",
    [(b"authorization", b"Bearer 1"), (b"cookie", b"theme=dark; session=abc"), (b"cookie", b"x=y")],
    user="anna",
)


@pytest.mark.parametrize(
    ("who", "name"),
    [
        (header("Authorization"), b"Bearer 1"),
        (header("x-api-key"), b""),
        (cookie("session"), b"abc"),
        (cookie("x"), b"y"),
        (cookie("sess"), b""),
        (user, b"anna"),
        (anyone, b""),
    ],
)
def test_who_finds_the_owner_of_a_request(who, name):
    assert who(REQUEST) == name


def upload(boundary, body, kind="multipart/form-data; boundary="):
    headers = [(b"content-type", kind.encode() + boundary)]
    return Request("POST", b"/photos", headers, body.replace(b"BOUNDARY", boundary.strip(b'"')))


def test_an_upload_that_is_sent_again_with_a_new_boundary_is_the_same():
    """Clients choose a new boundary for each request."""
    body = b'--BOUNDARY\r\ncontent-disposition: form-data; name="a"\r\n\r\nx--y\r\n--BOUNDARY--\r\n'
    one, again, quoted = upload(b"d74496d6", body), upload(b"a0b1c2", body), upload(b'"a b"', body)
    assert default_fingerprint(one) == default_fingerprint(again) == default_fingerprint(quoted)
    assert default_fingerprint(one) != default_fingerprint(upload(b"d74496d6", body.replace(b"x--y", b"x--z")))
    assert default_fingerprint(one) != default_fingerprint(upload(b"d74496d6", body, "text/plain; boundary="))


def test_a_policy_may_say_what_of_a_body_counts():
    def without_spaces(request):
        return json.dumps(json.loads(request.body), sort_keys=True).encode()

    bodies = b'{"a":1,"b":2}', b'{"b": 2, "a": 1}'
    requests = [Request("POST", b"/orders", [], body) for body in bodies]
    assert len({default_fingerprint(request) for request in requests}) == 2
    assert len({fingerprint_of(request, without_spaces(request)) for request in requests}) == 1
    assert Policy(fingerprint=without_spaces).fingerprint is without_spaces
    with pytest.raises(PolicyError):
        Policy(fingerprint="body")
