"""A password appears on no page, whichever way it has come.  test_command.py tries that on real servers."""

import hashlib
import json
import struct
from base64 import b64encode

import pytest

from chaos.rabbit import wire as amqp
from chaos.redis.wire import encode
from mini_infra.learn.trace.masking import Mask, passwords_in
from miniredis.wire.requests import RequestReader
from tests.learn.trace.scripted import Script, labels, leaked, recorded

PASSWORD = b"Zq7xKv9wLm3tRb5y"


def command(text):
    return encode((text % PASSWORD).split())


def sized(data):
    return len(data).to_bytes(4) + data


def start_ok(mechanism, response):
    return b"AMQP\0\0\x09\x01" + amqp.frame(1, 0, amqp.method("connection.start-ok", {}, mechanism, response, "en_US"))


def chunked(*chunks):
    body = b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in (*chunks, b""))
    return b"PUT /api/users/ann HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n" + body


REQUESTS = {
    "auth": command(b"AUTH %b"),
    "auth with a user": command(b"auth ann %b"),
    "inline": b'AUTH "%b"\r\n' % PASSWORD,
    "hello": command(b"HELLO 3 AUTH ann %b SETNAME shop"),
    "config": command(b"CONFIG SET maxmemory 0 requirepass %b"),
    "acl": command(b"ACL SETUSER ann on >%b"),
    "migrate": command(b"MIGRATE host 1 key 0 9 AUTH2 ann %b"),
    "auth-pass": command(b"SENTINEL SET mymaster auth-pass %b"),
    "field": command(b"HSET user:1 name ann password %b"),
    "key": command(b"SETEX user:1:password 60 %b"),
    "form": chunked(b"user[password]=%b" % PASSWORD),
    "escaped form": chunked(b"user%%5Bpassword%%5D=%b" % PASSWORD),
    "query": b"GET /?api_key=%b HTTP/1.1\r\n\r\n" % PASSWORD,
    "url": command(b"SET broker amqp://ann:%b@host"),
    "basic": b"GET / HTTP/1.1\r\nAuthorization: Basic %b\r\n\r\n" % b64encode(b"ann:" + PASSWORD),
    "bearer": b"GET / HTTP/1.1\r\nAuthorization: Bearer %b\r\n\r\n" % PASSWORD,
    "session cookie": b'GET / HTTP/1.1\r\nCookie: theme=dark; sessionid="%b"\r\n\r\n' % PASSWORD,
    "cookie without a name": b"GET / HTTP/1.1\r\nCookie: %b\r\n\r\n" % PASSWORD,
    "jwt": b"GET / HTTP/1.1\r\nCf-Access-Jwt-Assertion: %b\r\n\r\n" % PASSWORD,
    "json": chunked(b'{"password"  :\n "%b"}' % PASSWORD),
    "json in json": chunked(json.dumps({"payload": json.dumps({"password": PASSWORD.decode()})}).encode()),
    "hash_password": b"GET /api/auth/hash_password/%b HTTP/1.1\r\n\r\n" % PASSWORD,
    "json in chunks": chunked(b'{"password":', b'"%b"}' % PASSWORD),
    "plain": start_ok("PLAIN", b"\0ann\0" + PASSWORD),
    "amqplain": start_ok("AMQPLAIN", b"\x08PASSWORDS" + sized(PASSWORD) + b"\x05LOGINS" + sized(b"ann")),
    "sasl": sized(struct.pack(">hhih", 36, 0, 1, 0) + sized(b"\0ann\0" + PASSWORD)),
    "sasl without a header": sized(b"\0ann\0" + PASSWORD),
}


def assert_is_masked_everywhere(script, *typed):
    """The password is also sent as ordinary data, where only its earlier appearance can give it away."""
    _, asked = script.ask(command(b"SET copy %b"))
    script.step("a", "write", 16, text="log", data=PASSWORD, after=asked)
    page = script.page(*typed)
    assert "SET copy ****************" in labels(page)
    assert leaked(PASSWORD, page.html()) == []
    assert leaked(b64encode(b"ann:" + PASSWORD), page.html()) == []


@pytest.mark.parametrize("name", REQUESTS)
def test_a_password_in_a_request_is_masked(name):
    script = Script()
    script.ask(REQUESTS[name])
    assert_is_masked_everywhere(script)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("requirepass", b"%b"),
        ("default_pass", b"%b"),
        ("user", b"ann on >%b ~*"),
        ("sentinel", b"auth-pass mymaster %b"),
        ("sasl.jaas.config", b'Module required user_ann="%b";'),
    ],
)
def test_a_password_in_a_setting_is_masked(name, value):
    script = Script()
    script.step("a", "setting", text=name, data=value % PASSWORD)
    assert_is_masked_everywhere(script)


@pytest.mark.parametrize(
    "line",
    [
        "cli -a %s",
        "cli --password=%s",
        "curl -u ann:%s",
        "cli -X sasl.password=%s",
        "X_AUTH=%s",
        "cli auth ann %s",
        "cli acl setuser ann >%s",
    ],
)
def test_a_password_on_the_command_line_is_masked(line):
    line %= PASSWORD.decode()
    assert_is_masked_everywhere(Script(), *line.split())
    assert_is_masked_everywhere(Script(), "sh", "-c", line)


def test_a_password_is_masked_before_its_text_is_cut():
    mask = Mask()
    mask.add(PASSWORD)
    assert mask.text([b"key=" + PASSWORD], size_max=7) == "key=***…"


@pytest.mark.parametrize("before", [b"", b"a", b"ab"])
def test_a_password_is_masked_at_each_offset_in_base64(before):
    mask = Mask()
    mask.add(PASSWORD)
    assert "*" * 20 in mask.text([b64encode(before + PASSWORD + b"after")], size_max=100)


def test_after_bytes_that_are_not_decoded_no_data_is_shown():
    script = Script()
    _, asked = script.ask(command(b"AUTH %b")[:-1])
    script.step("a", "write", 16, text="log", data=PASSWORD, after=asked)
    html = script.page().html()
    assert "bytes were not decoded" in html
    assert leaked(PASSWORD, html) == []


@pytest.mark.parametrize("password", ['a"b c', "ends in \\", "köln\n"])
def test_a_password_with_escapes_is_found_in_json_inside_json(password):
    data = json.dumps({"payload": json.dumps({"password": password, "name": "ann"})})
    assert password.encode() in passwords_in(data.encode())


@pytest.mark.parametrize(
    ("asked", "reply"),
    [(b"ACL LIST", b"user bob on #%b ~*"), (b"ACL GETUSER bob", b"%b"), (b"MGET bob", b'{"password_hash": "%b"}')],
)
def test_a_hash_that_only_a_reply_has_is_masked(asked, reply):
    digest = hashlib.sha256(PASSWORD).hexdigest().encode()
    script = Script()
    script.ask(asked + b"\r\n", encode([reply % digest]))
    assert leaked(digest, script.page().html()) == []


def test_the_hash_of_a_password_is_masked():
    digest = hashlib.sha256(PASSWORD).hexdigest().encode()
    script = Script()
    script.step("a", "setting", text="requirepass", data=PASSWORD)
    script.ask(b"ACL LIST\r\n", encode([b"user default on #" + digest]))
    assert leaked(digest, script.page().html()) == []


@pytest.mark.parametrize("password", [b"guest", b"Zq7"])
def test_a_common_password_is_masked_only_where_it_was_found(password):
    script = Script()
    request = encode([b"AUTH", password])
    script.ask(request, calls=recorded(RequestReader().receive, request))
    script.ask(start_ok("PLAIN", b"\0ann\0" + password))
    script.ask(b"CONFIG GET requirepass\r\n", encode([b"requirepass", password]))
    page = script.page("cli", "-a", password.decode())
    assert leaked(password, repr([page.trace.title, page.diagram.rows, page.details, page.code.turns])) == []
    script.ask(b"SET %bs %b\r\n" % (password, password))
    assert labels(script.page())[-1].encode() == b"SET %bs %b" % (password, password)


def test_a_short_word_after_auth_on_the_command_line_damages_no_number():
    script = Script()
    script.ask(b"INCRBY n 1\r\n", b":101\r\n")
    page = script.page("cli set auth 1; cli set n 100")
    assert (page.trace.title, labels(page)) == ("'cli set auth *; cli set n 100'", ["INCRBY n 1", "reply 101"])


def shown_fields(page):
    return [field.value for details in page.details.values() for field in details["fields"]]


@pytest.mark.parametrize(
    ("field", "shown"),
    [
        (b"Cookie: back=http://localhost/products; page=1", "Cookie: back=*************************; page=*"),
        (b"Cookie: user=products", "Cookie: user=********"),
        (b"X-User-Id: 1", "X-User-Id: *"),
        (b"X-User: duct", "X-User: ****"),
        (b"X-Cache-Key: /products?page=1", "X-Cache-Key: ****************"),
        (b"X-Forwarded-Email: products@localhost", "X-Forwarded-Email: ******************"),
        (b"User-Agent: products", "User-Agent: products"),
    ],
)
def test_a_cookie_or_a_credential_that_is_ordinary_text_is_masked_only_in_its_field(field, shown):
    script = Script()
    script.ask(b"GET /products?page=1 HTTP/1.1\r\nHost: localhost\r\n%b\r\n\r\n" % field)
    page = script.page()
    assert labels(page) == ["GET /products?page=1"]
    assert shown_fields(page)[:3] == ["GET /products?page=1 HTTP/1.1", "Host: localhost", shown]


def test_a_new_cookie_is_masked_without_its_attributes():
    script = Script()
    script.ask(b"GET / HTTP/1.1\r\n\r\n", b"HTTP/1.1 204 No Content\r\nSet-Cookie: sid=%b; Path=/\r\n\r\n" % PASSWORD)
    page = script.page()
    assert "Set-Cookie: sid=****************; Path=/" in shown_fields(page)
    assert leaked(PASSWORD, page.html()) == []


@pytest.mark.parametrize("value", [PASSWORD, PASSWORD * 20], ids=["whole", "cut"])
def test_a_cookie_is_masked_in_bytes_in_variables_and_on_the_command_line(value):
    script = Script()
    cookie = b"connect.sid=" + value
    calls = [call for data in (cookie, value) for call in recorded(RequestReader().receive, data)]
    script.ask(b"GET / HTTP/1.1\r\nCookie: %b\r\n\r\n" % cookie, calls=calls)
    page = script.page("curl", "-b", cookie.decode())
    assert "connect.sid=****" in repr(page.code.turns)
    assert leaked(PASSWORD, page.html()) == []


@pytest.mark.parametrize(
    "name", [b"Proxy-Authorization", b"X-Api-Key", b"Apikey", b"X-Token", b"Sec-Token", b"X-Password", b"X-Secret"]
)
def test_a_short_password_in_a_field_is_masked_everywhere(name):
    script = Script()
    script.ask(b"GET /letmein HTTP/1.1\r\n%b: letmein\r\n\r\n" % name)
    assert labels(script.page()) == ["GET /*******"]
