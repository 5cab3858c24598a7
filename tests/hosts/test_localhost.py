"""Servers on a name that has several addresses in /etc/hosts, as `localhost` has on Debian."""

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


@pytest.mark.parametrize(
    "command",
    [
        "mini kv start --http box:8098 --resp box:7001",
        "mini rabbit start --listeners.tcp.default box:5672"
        " --node-name a --cluster a=localhost:1,b=localhost:2,c=localhost:3",
    ],
    ids=["kv", "rabbit"],
)
def test_a_server_starts_on_a_name_with_a_repeated_and_an_absent_address(network, command):
    """These two servers use all three ways to bind: `Listener`, `Site`, and the `Port` of a minirabbit member."""
    host = network.add_host("host1", 1)
    host.run("printf '127.0.0.1 box\\n127.0.0.1 box\\n192.0.2.99 box\\n' >> /etc/hosts")
    host.start(f"{command} --ready-file ready || touch failed")

    def has_started():  # a lone member has reserved its port when it begins to wait for the others
        return (host.folder / "ready").exists() or "a waits for" in host.log.read_text()

    until(lambda: has_started() or (host.folder / "failed").exists())
    assert has_started()
