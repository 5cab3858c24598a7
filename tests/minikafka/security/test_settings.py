"""Every setting of TLS and logins takes effect, or refuses the start.  Handshakes take place in memory."""

import re
import ssl
import sys
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization as keys
from cryptography.hazmat.primitives.serialization import pkcs12

from mini_infra.testing.kafka_security import Security as SecuritySetup
from mini_infra.testing.kafka_security import certificates, jaas
from minikafka.controller.image import MetadataImage
from minikafka.main import arguments_of, known_variables
from minikafka.security.protection import Security
from minikafka.security.tls import SUITES_OF_TLS_1_3
from minikafka.settings.addresses import listeners_of
from minikafka.settings.broker_options import check_change
from minikafka.settings.effective import Effective
from minikafka.settings.options import OPTIONS
from minikafka.wire.errors import KafkaError
from serving.config import Given, SettingError
from serving.readers import read_arguments, read_environment
from tests.certificates import handshake
from tests.minikafka.security.rig import OLDER_SUITE, accepting, client, on_one_line, security, settings_of

SECRET = "sesame-1f9c"
OWN = "listener.name.sasl_ssl."


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """A folder with one key and one authority in many forms.  The names of the files do not tell their types."""
    folder = tmp_path_factory.mktemp("stores")
    authority, own = (Path(path).read_bytes() for path in certificates())
    key, certificate = keys.load_pem_private_key(own, None), x509.load_pem_x509_certificate(own)
    locked, root, pem = (
        keys.BestAvailableEncryption(SECRET.encode()),
        x509.load_pem_x509_certificate(authority),
        keys.Encoding.PEM,
    )
    contents = {
        "keys.jks": pkcs12.serialize_key_and_certificates(b"own", key, certificate, [root], locked),
        "trust.jks": pkcs12.serialize_key_and_certificates(None, None, None, [root], locked),
        "locked": certificate.public_bytes(pem) + key.private_bytes(pem, keys.PrivateFormat.PKCS8, locked),
        "locked.old": certificate.public_bytes(pem)
        + key.private_bytes(pem, keys.PrivateFormat.TraditionalOpenSSL, locked),
        "certificate": certificate.public_bytes(pem),
        "mismatch": authority + key.private_bytes(pem, keys.PrivateFormat.PKCS8, keys.NoEncryption()),
        "real one.jks": b"\xfe\xed\xfe\xed\0\0\0\2",
        "garbage": b"hello",
        "jaas": f"KafkaServer {{ {jaas('PLAIN')} }}; sasl_ssl.KafkaServer {{ {jaas('PLAIN')[:-1]} user_bob=b; }};".encode(),
    }
    for name, data in contents.items():
        (folder / name).write_bytes(data)
    return folder


@pytest.fixture(autouse=True)
def beside_the_files(files, monkeypatch):
    monkeypatch.chdir(files)


# -- what takes effect --------------------------------------------------------------------------------------------------

PKCS12 = {"ssl.keystore.location": "keys.jks", "ssl.keystore.password": SECRET}


@pytest.mark.heavy
@pytest.mark.parametrize(
    "stores",
    [
        lambda: {**PKCS12, "ssl.truststore.location": "trust.jks", "ssl.truststore.password": SECRET},
        lambda: {"ssl.keystore.location": "locked", "ssl.key.password": SECRET},
        lambda: {"ssl.keystore.location": "locked.old", "ssl.key.password": SECRET},
        lambda: {"ssl.truststore.location": "certificate"},
        lambda: {
            **{"ssl.keystore.location": None, "ssl.truststore.location": None, "ssl.key.password": SECRET},
            "ssl.keystore.key": on_one_line("locked").partition("-----END CERTIFICATE-----")[2],
            "ssl.keystore.certificate.chain": on_one_line("certificate"),
            "ssl.truststore.certificates": on_one_line(certificates()[0]),
        },
    ],
    ids=["PKCS12", "encrypted PEM", "old encrypted PEM", "trust without a root", "inline PEM"],
)
def test_nodes_show_each_other_certificates_from_any_kind_of_store(stores):
    node = security({**stores(), "ssl.client.auth": "required"}, "SSL")
    for listener, dialler in ("SSL", node.to_brokers), ("CONTROLLER", node.to_controllers):
        assert handshake(node.protections[listener].tls, dialler.tls).getpeercert()["subject"] == (
            (("commonName", "localhost"),),
        )


def test_a_decrypted_key_is_read_from_a_pipe(monkeypatch):
    paths, load = [], ssl.SSLContext.load_cert_chain

    def watched(context, certificate, key, password):
        paths.append(Path(key).is_fifo())
        load(context, certificate, key, password)

    monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", watched)
    security(PKCS12)
    assert paths == [True] * 4


@pytest.mark.parametrize(
    ("protocol", "changes", "is_demanded"),
    [
        ("SSL", {}, False),
        ("SSL", {"ssl.client.auth": "requested"}, False),
        ("SSL", {"ssl.client.auth": "required"}, True),
        ("SSL", {"ssl.client.auth": "required", "listener.name.ssl.ssl.client.auth": "none"}, False),
        ("SASL_SSL", {"ssl.client.auth": "required"}, False),
        ("SASL_SSL", {f"{OWN}ssl.client.auth": "required"}, True),
    ],
)
def test_whether_a_client_without_a_certificate_is_refused(protocol, changes, is_demanded):
    try:
        handshake(accepting(changes, protocol), client({"ssl.keystore.location": ""}))
    except ssl.SSLError:
        assert is_demanded
    else:
        assert not is_demanded


@pytest.mark.heavy
def test_a_certificate_must_be_trusted_and_name_the_host():
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(accepting({}), client({"ssl.truststore.location": ""}))
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(accepting({"ssl.client.auth": "requested", "ssl.truststore.location": None}), client({}))
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(accepting({}), client({}), "other.example")
    handshake(accepting({}), client({"ssl.endpoint.identification.algorithm": ""}), "other.example")


def test_versions_and_suites_are_limited():
    assert handshake(accepting({}), client({})).version() == "TLSv1.3"
    assert handshake(accepting({}), client({"ssl.protocol": "TLSv1.2"})).version() == "TLSv1.2"
    assert handshake(accepting({"ssl.enabled.protocols": "TLSv1.2,TLSv1.1,TLSv1"}), client({})).version() == "TLSv1.2"
    assert (
        handshake(accepting({"ssl.cipher.suites": OLDER_SUITE}), client({})).cipher()[0]
        == "ECDHE-ECDSA-AES128-GCM-SHA256"
    )
    with pytest.raises(ssl.SSLError):
        handshake(accepting({"ssl.cipher.suites": ",".join(SUITES_OF_TLS_1_3)}), client({"ssl.protocol": "TLSv1.2"}))


def test_a_jaas_file_serves_the_listeners_that_have_no_text_of_their_own():
    without_texts = {name: None for name in SecuritySetup("SASL_SSL", "PLAIN").of_node() if "jaas" in name}
    protections = security({**without_texts, "java.security.auth.login.config": "jaas"}).protections
    assert {name: list(each.passwords) for name, each in protections.items()} == {
        "SASL_SSL": ["mini", "bob"],
        "CONTROLLER": ["mini"],
    }


def test_a_variable_may_name_a_listener_with_an_underscore():
    variables = known_variables({"MINI_KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH": "required"})
    protections = security({}, more=read_environment(variables, "MINI_KAFKA_", OPTIONS)).protections
    assert [each.tls.verify_mode for each in protections.values()] == [ssl.CERT_REQUIRED, ssl.CERT_NONE]


@pytest.mark.parametrize("prefix", ["", "listener.name.sasl_plaintext."])
def test_the_log_says_that_authentication_is_off_if_the_flag_port_replaces_its_listener(caplog, prefix):
    lines = {
        "listeners": "PLAINTEXT://:1,SASL_PLAINTEXT://:2,CONTROLLER://:3",
        f"{prefix}sasl.enabled.mechanisms": "PLAIN",
    }
    in_file = [Given(name, [value], "a file") for name, value in lines.items()]
    settings = OPTIONS.load(in_file, read_arguments(arguments_of(["--port", "4"])).given)
    Security(settings, listeners_of(settings))
    assert caplog.messages[-1].startswith("Authentication is off on PLAINTEXT, CONTROLLER")


def test_the_log_names_what_no_listener_uses(caplog):
    security({"listener.name.misspelt.ssl.client.auth": "required", "sasl.jaas.config": jaas("PLAIN")})
    assert caplog.messages == [
        "a file: listener.name.misspelt.ssl.client.auth is without effect here",
        "No listener uses these settings: sasl.jaas.config",
    ]


# -- what is refused ----------------------------------------------------------------------------------------------------

REFUSED = [
    ({"ssl.keystore.location": None}, "the listener SASL_SSL uses TLS, and needs a key"),
    ({"ssl.keystore.location": "absent"}, "No such file"),
    ({"ssl.keystore.location": "garbage"}, "neither PEM nor PKCS12"),
    (
        {"ssl.keystore.location": "real one.jks"},
        "keytool -importkeystore -srckeystore 'real one.jks' -destkeystore 'real one.p12'",
    ),
    ({"ssl.keystore.location": "certificate"}, "needs a private key and its certificate"),
    ({"ssl.keystore.location": "mismatch"}, "may be another key's"),
    ({"ssl.keystore.location": "locked"}, "ssl.key.password may be wrong"),
    ({**PKCS12, "ssl.keystore.password": f"not {SECRET}"}, "the store's password is wrong"),
    ({"ssl.keystore.key": SECRET}, "keep one of them"),
    ({"ssl.truststore.location": None, "ssl.truststore.certificates": SECRET}, "no certificate that can be read"),
    ({"ssl.enabled.protocols": "TLSv1.1"}, "neither TLSv1.2 nor TLSv1.3"),
    ({"ssl.protocol": "SSLv3"}, "expected TLSv1.2 or TLSv1.3"),
    ({"ssl.cipher.suites": "TLS_AES_256_GCM_SHA384"}, "list all, or none"),
    ({"ssl.cipher.suites": f"{OLDER_SUITE},TLS_OTHER"}, "does not have all of these suites"),
    ({"ssl.endpoint.identification.algorithm": "ldaps"}, "expected https"),
    ({f"{OWN}ssl.client.auth": "yes"}, f"'{OWN}ssl.client.auth yes': String must be one of"),
    ({"ssl.provider": "BC"}, "runs no Java classes"),
    ({f"{OWN}plain.sasl.server.callback.handler.class": "a.Ldap"}, "runs no Java classes"),
    ({"sasl.enabled.mechanisms": None}, "minikafka has the mechanisms PLAIN, SCRAM-SHA-256, SCRAM-SHA-512"),
    ({"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER"}, "minikafka has the mechanisms"),
    ({"sasl.mechanism.controller.protocol": None}, "minikafka has the mechanisms"),
    ({"sasl.enabled.mechanisms": "SCRAM-SHA-256"}, "lacks this mechanism"),
    ({f"{OWN}plain.connections.max.reauth.ms": "1000"}, "a login lasts as long as its connection"),
    ({"delegation.token.secret.key": SECRET}, "no delegation tokens"),
    ({f"{OWN}plain.sasl.jaas.config": None}, f"PLAIN needs {OWN}plain.sasl.jaas.config="),
    ({f"{OWN}plain.sasl.jaas.config": jaas("PLAIN").replace("password", "pasword")}, 'password="PASSWORD"'),
    ({f"{OWN}plain.sasl.jaas.config": f'a.Ldap required password="{SECRET}";'}, "minikafka has only org.apache"),
    ({f"{OWN}plain.sasl.jaas.config": SECRET}, "invalid JAAS text"),
    ({"mini.add.scram": SECRET}, "expected MECHANISM="),
    ({"authorizer.class.name": "a.Authorizer"}, "every user may read, write and delete everything"),
]


@pytest.mark.heavy
@pytest.mark.parametrize(("changes", "reason"), REFUSED, ids=[reason[:40] for _, reason in REFUSED])
def test_a_refusal_says_why_and_shows_no_secret(changes, reason):
    with pytest.raises(SettingError, match=re.escape(reason)) as refusal:
        security(changes)
    assert SECRET not in str(refusal.value)


def test_pkcs12_names_the_library_that_it_needs(monkeypatch):
    monkeypatch.setitem(sys.modules, "cryptography.exceptions", None)
    with pytest.raises(SettingError, match=re.escape("pip install cryptography")):
        security(PKCS12)


@pytest.mark.parametrize(
    "change",
    [
        {f"{OWN}ssl.keystore.location": "other"},
        {"sasl.enabled.mechanisms": "PLAIN"},
        {"listener.security.protocol.map": "SASL_SSL:SSL,CONTROLLER:SASL_SSL"},
    ],
)
def test_a_protected_broker_refuses_a_change_that_it_would_not_follow(change):
    with pytest.raises(KafkaError, match="only at the start"):
        check_change(Effective(MetadataImage(), 1, settings_of({})), "1", change)
