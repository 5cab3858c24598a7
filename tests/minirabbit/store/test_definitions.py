"""What is declared survives, and takes no more room than it needs."""

from decimal import Decimal

from durable.real_disk import RealDisk
from minirabbit.store.definitions import Definitions
from minirabbit.wire.types import Timestamp


def opened(path, **options):
    return Definitions(RealDisk(), str(path / "definitions"), **options)


def test_declarations_are_there_again_after_a_kill(tmp_path):
    arguments = {
        "x-max-length": 2**40, "text": "\udcff not UTF-8", "octets": b"\0\1", "price": Decimal("1.25"), "when": Timestamp(7),
        "nothing": None, "flag": True, "list": [1, "two", {"three": 3.0}],
    }  # fmt: skip
    definitions = opened(tmp_path)
    definitions.put("queue", ("/", "q"), {"number": 1, "arguments": arguments})
    definitions.put("user", ("guest",), {"tags": ["administrator"]})
    definitions.put("queue", ("/", "gone"), {"number": 2})
    definitions.flush()
    definitions.drop("queue", ("/", "gone"))
    definitions.drop("queue", ("/", "never there"))
    definitions.put("user", ("guest",), {"tags": []})
    definitions.flush()
    definitions.put("queue", ("/", "never flushed"), {})
    assert list(opened(tmp_path).everything()) == [
        ("queue", ("/", "q"), {"number": 1, "arguments": arguments}),
        ("user", ("guest",), {"tags": []}),
    ]


def test_the_journal_stays_as_small_as_what_is_declared(tmp_path):
    definitions = opened(tmp_path, segment_bytes=4096)
    definitions.put("exchange", ("/", "old"), {"kind": "direct"})
    for count in range(2000):
        definitions.put("queue", ("/", "temporary"), {"number": count})
        definitions.drop("queue", ("/", "temporary"))
        definitions.flush()
    assert sum(path.stat().st_size for path in (tmp_path / "definitions").iterdir()) < 4 * 4096
    assert list(opened(tmp_path).everything()) == [("exchange", ("/", "old"), {"kind": "direct"})]


def test_a_record_that_is_nested_more_deeply_than_a_client_may_send_is_read_again(tmp_path):
    arguments = {}
    for _ in range(64):
        arguments = {"inner": arguments}
    definitions = opened(tmp_path)
    definitions.put("exchange", ("/", "deep"), {"arguments": arguments})
    definitions.flush()
    assert list(opened(tmp_path).everything()) == [("exchange", ("/", "deep"), {"arguments": arguments})]


def test_many_declarations_are_not_copied_at_every_change(tmp_path):
    definitions = opened(tmp_path, segment_bytes=1000)
    for count in range(200):
        definitions.put("queue", ("/", f"q{count}"), {"number": count})
        definitions.flush()
        definitions.sync_now()
    assert definitions.written < 4 * sum(path.stat().st_size for path in (tmp_path / "definitions").iterdir())
