"""minikafka on a host whose /etc/hosts gives `localhost` both 127.0.0.1 and ::1, as Debian's does."""

import pytest

from tests.waiting import until


@pytest.mark.parametrize(("flags", "port"), [("", 9092), ("--port 19092", 19092)])
def test_kcat_reaches_kafka_at_localhost(network, flags, port):
    host = network.add_host("host1", 1)
    host.start(f"mini kafka start {flags} --ready-file ready")
    until((host.folder / "ready").exists)

    # By itself, kcat takes one of the two addresses by chance.  So it is first told to take each.
    for family in ("v4", "v6"):
        assert "1 brokers" in host.run(f"kcat -L -b localhost:{port} -X broker.address.family={family}")
    host.run(f"kcat -P -b localhost:{port} -t words", stdin="hello")
    assert host.run(f"kcat -C -b localhost:{port} -t words -e -q") == "hello\n"
