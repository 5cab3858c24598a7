"""Java's client, kafka-configs, keytool and franz-go, against a broker with TLS, client certificates and logins."""

import shlex
import subprocess
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from mini_infra.testing import Kafka, ServerError
from mini_infra.testing.kafka_security import MODULES, PASSWORD, USER, Security, certificates
from tests.clients.programs import TIMEOUT_S, TOOLS
from tooling.processes.kafka import tool

SETTINGS = {"security.protocol": "SASL_SSL", "listener.name.sasl_ssl.ssl.client.auth": "required"}


@pytest.fixture(scope="module")
def broker(request):
    with Kafka(SETTINGS, real=request.config.getoption("--against", "mini") == "apache") as running:
        yield running


def properties(folder, mechanism, user=USER, password=PASSWORD):
    text = "".join(f"{name}={value}\n" for name, value in Security("SASL_SSL", mechanism).of_java().items())
    (folder / "client").write_text(text.replace(f'"{USER}"', f'"{user}"').replace(PASSWORD, password))
    return str(folder / "client")


def run(broker, main, *words, **options):
    return tool(main, "--bootstrap-server", broker.url, *words, timeout_s=TIMEOUT_S, **options)


@pytest.mark.parametrize("mechanism", MODULES)
def test_the_java_client_logs_in(broker, mechanism, tmp_path):
    config, topic = properties(tmp_path, mechanism), ("--topic", mechanism)
    run(broker, f"{TOOLS}.ConsoleProducer", *topic, "--producer.config", config, stdin="hello\n")
    words = (*topic, "--consumer.config", config, "--from-beginning", "--max-messages", "1")
    assert run(broker, f"{TOOLS}.consumer.ConsoleConsumer", *words).stdout == "hello\n"


def test_kafka_configs_makes_lists_and_deletes_a_user(broker, tmp_path):
    def configs(*words):
        own = ("--command-config", str(broker.command_config), "--entity-type", "users", "--entity-name", "bob")
        return run(broker, "kafka.admin.ConfigCommand", *own, *words).stdout

    def as_bob():
        config = properties(tmp_path, "SCRAM-SHA-512", "bob", "his")
        return run(broker, f"{TOOLS}.TopicCommand", "--command-config", config, "--list", check=False)

    configs("--alter", "--add-config", "SCRAM-SHA-512=[iterations=8192,password=his]")
    assert "SCRAM-SHA-512=iterations=8192" in configs("--describe")
    assert as_bob().returncode == 0
    configs("--alter", "--delete-config", "SCRAM-SHA-512")
    refused = as_bob()
    assert refused.returncode and "Authentication failed" in refused.stdout


def test_franz_go_logs_in(broker, tmp_path):
    program, module = tmp_path / "logins", Path(__file__).parent / "franz-go"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program, "./logins"], cwd=module, check=True)

    def printed(password):
        command = [program, broker.url, *certificates(), USER, password]
        return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=True).stdout

    assert printed(PASSWORD).split() == ["0", "1", "2"]
    assert printed("wrong").count("SASL_AUTHENTICATION_FAILED") == 3


def test_stores_of_keytool_work_after_the_command_that_the_refusal_names(tmp_path):
    def keytool(words, typed=""):
        subprocess.run(["keytool", *words], cwd=tmp_path, input=typed, text=True, capture_output=True, check=True)

    own = ["-alias", "own", "-storepass", "changeit", "-keypass", "changeit", "-keystore"]
    keytool(
        [
            "-genkeypair",
            "-keyalg",
            "RSA",
            "-dname",
            "CN=own",
            "-ext",
            "san=ip:127.0.0.1",
            "-storetype",
            "JKS",
            *own,
            "keys.jks",
        ]
    )
    keytool(["-exportcert", "-rfc", "-file", "own.pem", *own, "keys.jks"])
    keytool(["-importcert", "-noprompt", "-file", "own.pem", *own, "trust.jks"])  # this is PKCS12, whatever its name
    settings = {
        **{"security.protocol": "SSL", "ssl.client.auth": "requested"},
        **{"ssl.keystore.location": tmp_path / "keys.jks", "ssl.keystore.password": "changeit"},
        **{"ssl.truststore.location": tmp_path / "trust.jks", "ssl.truststore.password": "changeit"},
    }
    with pytest.raises(ServerError, match="this store is JKS") as refusal, Kafka(settings):
        pass
    keytool(shlex.split(str(refusal.value).partition("Convert it: keytool")[2]), "changeit\n" * 3)
    with Kafka(settings | {"ssl.keystore.location": tmp_path / "keys.p12"}) as broker:
        trusting = {
            "bootstrap.servers": broker.url,
            "security.protocol": "SSL",
            "ssl.ca.location": str(tmp_path / "own.pem"),
        }
        assert AdminClient(trusting).list_topics(timeout=TIMEOUT_S).brokers
