"""Answers of a backend, usual and odd ones, with which a fast path is compared with the plain one."""

from tests.lb.rig import ok

DATE = b"Date: today\r\n"
ANSWERS = [
    *[ok(b"usual", DATE)] * 6,
    ok(b"no date"),
    ok(b"busy", DATE, status=503),
    ok(b"broken", DATE, status=500),
    ok(b"x" * 100_000, DATE),
    ok(b"last", DATE + b"Connection: close\r\n"),
    ok(b"cut off", DATE)[:-2],
    b"HTTP/1.1 103 Early Hints\r\n\r\n" + ok(b"late", DATE),
    b"HTTP/1.1 200 OK\r\n%bTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n" % DATE,
    b"garbage\r\n\r\n",
    b"",
    None,  # the backend hangs up
]
TIMEOUTS = 'timeouts = { first_byte = "300ms", idle = "300ms" }\n'
