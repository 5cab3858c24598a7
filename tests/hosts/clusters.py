"""How a client on another host uses each cluster of the manual's examples.  All classes have the same methods:

    prepare()            do what is needed once, before the first write
    check_whole()        assert that all nodes serve and agree, at their present addresses
    leader()             return a host that leads
    write(host, words)   store the words through that host, and fail unless all are acknowledged
    read(host)           return all stored words, through that host

Each may fail with AssertionError or CalledProcessError while the cluster is not ready, and may then be called again.
"""

import json
import shlex

PASSWORD = "change-me"


class Cluster:
    """The example under `heading` on `page`, which runs on `hosts`."""

    page: str
    heading = "On several hosts"

    def __init__(self, hosts, client):
        self.hosts = hosts
        self.client = client

    def prepare(self):
        pass

    def ask(self, command):
        """Run a command on the client's host, and return the JSON that it prints."""
        return json.loads(self.client.run(command))

    def python(self, program, *arguments):
        """Run a program on the client's host, and return the words that it prints."""
        return self.client.run(shlex.join(["python", "-", *arguments]), stdin=program).split()


class Kafka(Cluster):
    """Each broker leads one of three partitions, so the active controller leads one too."""

    page = "docs/minikafka.md"

    def prepare(self):
        self.client.run("mini kafka topics create words --partitions 3 --if-not-exists --bootstrap-server host1:9092")

    def check_whole(self):
        for host in self.hosts:
            metadata = self.ask(f"kcat -L -J -b {host.name}:9092")
            in_sync = [len(partition["isrs"]) for topic in metadata["topics"] for partition in topic["partitions"]]
            assert in_sync == [3, 3, 3]

    def leader(self):
        status = self.ask("mini kafka status --json --bootstrap-server host1:9092")
        return self.hosts[status["controller"]["id"] - 1]

    def write(self, host, words):
        for partition in range(3):
            command = f"kcat -P -b {host.name}:9092 -t words -p {partition} -X acks=all -X message.timeout.ms=5000"
            self.client.run(command, stdin="\n".join(words[partition::3]))

    def read(self, host):
        return self.client.run(f"kcat -C -b {host.name}:9092 -t words -e -q").split()


class Rabbit(Cluster):
    page = "minirabbit/cluster/README.md"
    CONNECT = f"""
import sys, pika
host, *words = sys.argv[1:]
channel = pika.BlockingConnection(pika.URLParameters(f"amqp://ann:{PASSWORD}@{{host}}")).channel()
channel.queue_declare("words", durable=True, arguments={{"x-queue-type": "quorum"}})
"""
    PUBLISH = """
channel.confirm_delivery()
for word in words:
    channel.basic_publish("", "words", word, mandatory=True)
"""
    GET = """
while True:
    delivery, _, body = channel.basic_get("words")
    if delivery is None:
        break
    print(body.decode())
"""

    def prepare(self):
        self.python(self.CONNECT, "host1")

    def queue(self, host):
        return self.ask(f"curl -fsS -u ann:{PASSWORD} {host.name}:15672/api/queues/%2F/words")

    def check_whole(self):
        for host in self.hosts:
            assert self.queue(host)["online"] == ["rabbit1", "rabbit2", "rabbit3"]

    def leader(self):
        queue = self.queue(self.hosts[0])
        return self.hosts[queue["members"].index(queue["leader"])]

    def write(self, host, words):
        self.python(self.CONNECT + self.PUBLISH, host.name, *words)

    def read(self, host):
        return self.python(self.CONNECT + self.GET, host.name)


class Redis(Cluster):
    """Redis replicates after it has acknowledged.  So its cluster is whole only when the replicas have all keys."""

    page = "docs/miniredis.md"
    CONNECT: str
    SET = """
for word in words:
    client.set(word, word)
"""
    GET = """
for key in client.scan_iter():
    print(client.get(key))
"""

    def redis_cli(self, host, port, command):
        return self.client.run(f"REDISCLI_AUTH={PASSWORD} redis-cli -e -h {host.name} -p {port} {command}")

    def keys(self, host, port):
        return sorted(self.redis_cli(host, port, "keys '*'").split())

    def role(self, host, port):
        """Return "master", or "replica" for a replica that is connected to its master."""
        role, *details = self.redis_cli(host, port, "role").split()
        if role == "master":
            return "master"
        assert "connected" in details
        return "replica"

    def write(self, host, words):
        self.python(self.CONNECT + self.SET, host.name, *words)

    def read(self, host):
        return self.python(self.CONNECT + self.GET, host.name)


class RedisCluster(Redis):
    heading = "Cluster on several hosts"
    PORTS = (7000, 7001)
    CONNECT = f"""
import sys, redis
host, *words = sys.argv[1:]
client = redis.RedisCluster(host, 7000, password="{PASSWORD}", socket_connect_timeout=1, decode_responses=True)
"""

    def nodes(self):
        return [(host, port) for host in self.hosts for port in self.PORTS]

    def prepare(self):
        """Check that all nodes answer, because the example's next command needs them."""
        for node in self.nodes():
            assert self.redis_cli(*node, "ping") == "PONG\n"

    def check_whole(self):
        addresses = sorted(f"{host.address}:{port}@{port + 10_000}" for host, port in self.nodes())
        keys = {"master": [], "replica": []}
        for node in self.nodes():
            assert "cluster_state:ok" in self.redis_cli(*node, "cluster info")
            table = self.redis_cli(*node, "cluster nodes")
            assert sorted(line.split()[1] for line in table.strip().splitlines()) == addresses
            assert "fail" not in table and "disconnected" not in table
            assert table.count("slave") == 3
            keys[self.role(*node)] += self.keys(*node)
        assert sorted(keys["replica"]) == sorted(keys["master"])

    def leader(self):
        return next(host for host, port in self.nodes() if self.role(host, port) == "master")


class Sentinel(Redis):
    heading = "Sentinel on several hosts"
    CONNECT = f"""
import sys, redis
host, *words = sys.argv[1:]
sentinel = redis.Sentinel([(host, 26379)], sentinel_kwargs={{"password": "{PASSWORD}"}})
client = sentinel.master_for("mymaster", password="{PASSWORD}", socket_connect_timeout=1, decode_responses=True)
"""

    def known_to(self, host, subcommand):
        """Return the name and the flags of each server or sentinel that the sentinel of `host` lists."""
        listed = json.loads(self.redis_cli(host, 26379, f"--json sentinel {subcommand}"))
        return sorted((each["ip"], each["flags"]) for each in listed)

    def check_whole(self):
        assert sorted(self.role(host, 6379) for host in self.hosts) == ["master", "replica", "replica"]
        master = self.leader()
        replicas = [(host.name, "slave") for host in self.hosts if host is not master]
        for host in self.hosts:
            other_sentinels = [(other.name, "sentinel") for other in self.hosts if other is not host]
            assert self.known_to(host, "masters") == [(master.name, "master")]
            assert self.known_to(host, "replicas mymaster") == replicas
            assert self.known_to(host, "sentinels mymaster") == other_sentinels
            assert self.keys(host, 6379) == self.keys(master, 6379)

    def leader(self):
        return next(host for host in self.hosts if self.role(host, 6379) == "master")


class Kvstore(Cluster):
    """No node leads reads or writes.  But one node, the claimant, makes all changes of the ring."""

    page = "docs/kvstore.md"
    NAMES = ("n1", "n2", "n3")

    def check_whole(self):
        for host in self.hosts:
            stats = self.ask(f"curl -fsS {host.name}:8098/stats")
            assert sorted(stats["ring_members"]) == sorted(stats["up"]) == list(self.NAMES)
            assert stats["ring_stable"]

    def leader(self):
        ring = self.ask("curl -fsS host1:8098/admin/ring")
        return self.hosts[self.NAMES.index(ring["claimant"])]

    def write(self, host, words):
        for word in words:
            self.client.run(f"curl -fsS -X PUT -d {word} {host.name}:8098/buckets/words/keys/{word}")

    def read(self, host):
        url = f"{host.name}:8098/buckets/words/keys"
        keys = self.ask(f"curl -fsS {url}?keys=true")["keys"]
        return [self.client.run(f"curl -fsS {url}/{key}") for key in keys]
