"""What a node makes of its settings: who may log in, as whom the node logs in, and what its TLS allows."""

import logging
import os
import ssl
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import NoEncryption, load_pem_private_key, pkcs12

from minikafka.controller.image import MetadataImage
from minikafka.security.jaas import PLAIN_MODULE, SCRAM_MODULE
from minikafka.security.plain import LoginFailed
from minikafka.security.protection import client_dialler
from minikafka.security.sockets import UNPROTECTED
from minikafka.security.stores import read_store
from minikafka.security.tls import SUITES_OF_TLS_1_3, openssl_name, piped
from serving.config import Given, SettingError
from tests.certificates import handshake, make_certificate, self_signed
from tests.minikafka.security.rig import OLDER_SUITE, accepting, client, security

PROTOCOL = "SASL_PLAINTEXT"
OWN = "listener.name.sasl_plaintext."


def dialler(properties):
    return client_dialler(Given(name, [text], "") for name, text in properties.items())


def is_admitted(dialler, protection):
    """Return whether a dialler can log in to a listener whose metadata has no users."""
    login = dialler.login()
    server, token = protection.sides(MetadataImage)[login.mechanism](), b""
    try:
        while not server.done:
            token = server.step(login.side.step(token))
    except LoginFailed:
        return False
    return True


# -- logins -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("protocol", "has"),
    [("PLAINTEXT", (False, False)), ("SSL", (True, False)), (PROTOCOL, (False, True)), ("SASL_SSL", (True, True))],
)
def test_listeners_and_diallers_have_tls_and_logins_as_their_protocol_says(protocol, has):
    node = security({"listener.security.protocol.map": f"{protocol}:{protocol},CONTROLLER:{protocol}"}, protocol)
    assert [(each.tls is not None, bool(each.mechanisms)) for each in node.protections.values()] == [has] * 2
    assert [
        (each.tls is not None, each.login is not None, each.warns) for each in (node.to_brokers, node.to_controllers)
    ] == [(*has, True)] * 2


def test_a_node_that_is_only_a_controller_needs_no_login_for_brokers():
    changes = {"process.roles": "controller", "listeners": "CONTROLLER://127.0.0.1:2"}
    node = security(changes | {"sasl.mechanism.inter.broker.protocol": None}, PROTOCOL)
    assert node.to_brokers is UNPROTECTED and is_admitted(node.to_controllers, node.protections["CONTROLLER"])


def test_a_node_that_is_only_a_broker_logs_in_to_a_listener_that_it_does_not_have():
    changes = {"process.roles": "broker", "listeners": f"{PROTOCOL}://127.0.0.1:1"}
    node = security(changes | {"controller.quorum.voters": "9@127.0.0.1:2"}, PROTOCOL)
    assert is_admitted(node.to_controllers, security({}, PROTOCOL).protections["CONTROLLER"])


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_only_a_controller_accepts_its_own_scram_login_before_it_has_metadata(mechanism):
    node = security({f"sasl.mechanism.{whom}.protocol": mechanism for whom in ("controller", "inter.broker")}, PROTOCOL)
    assert is_admitted(node.to_controllers, node.protections["CONTROLLER"])
    assert not is_admitted(node.to_brokers, node.protections[PROTOCOL])


def test_each_login_of_a_dialler_begins_anew_with_a_nonce_of_its_own():
    to_brokers = security({"sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256"}, PROTOCOL).to_brokers
    firsts = [to_brokers.login().side.step(b"").partition(b",r=") for _ in range(3)]
    assert [start for start, _, _ in firsts] == [b"n,,n=mini"] * 3 and len({nonce for _, _, nonce in firsts}) == 3


def test_a_listener_has_its_own_limit_and_delay():
    changes = {f"{OWN}sasl.server.max.receive.size": "77", f"{OWN}connection.failed.authentication.delay.ms": "2500"}
    protections = security(changes, PROTOCOL).protections
    assert [(each.size_max, each.delay_s) for each in protections.values()] == [(77, 2.5), (524_288, 0.1)]


@pytest.mark.parametrize("order", [1, -1])
def test_of_two_modules_in_a_file_each_mechanism_takes_its_own_and_only_plain_has_users(tmp_path, order):
    modules = [
        f"{PLAIN_MODULE} required username=plain password=a user_plain=a;",
        f"{SCRAM_MODULE} required username=scram password=b user_scram=b;",
    ]
    (tmp_path / "jaas").write_text(f"KafkaServer {{ {' '.join(modules[::order])} }};")
    changes = {
        "java.security.auth.login.config": str(tmp_path / "jaas"),
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
        f"{OWN}scram-sha-256.sasl.jaas.config": None,
        "listener.name.controller.plain.sasl.jaas.config": None,
    }
    node = security(changes, PROTOCOL)
    assert (node.to_brokers.login().side.user, node.to_controllers.login().side.step(b"")) == ("scram", b"\0plain\0a")
    assert node.protections["CONTROLLER"].passwords == {"plain": "a"}


def users_with_a_file(folder, text, more=()):
    """Return the users of a listener whose node has a JAAS file with `text`.  LOGIN stands for the start of a module."""
    (folder / "jaas").write_text(text.replace("LOGIN", f"{PLAIN_MODULE} required username=a password=b"))
    changes = {"java.security.auth.login.config": str(folder / "jaas"), f"{OWN}plain.sasl.jaas.config": None}
    return security(changes | dict(more), PROTOCOL).protections[PROTOCOL].passwords


def test_a_jaas_file_may_begin_with_a_byte_order_mark(tmp_path):
    assert users_with_a_file(tmp_path, '\ufeffKafkaServer { LOGIN user_a="b"; };') == {"a": "b"}


def test_a_placeholder_in_a_file_refuses_the_start_unless_its_section_is_not_used(tmp_path):
    with pytest.raises(SettingError, match="system property") as refusal:
        users_with_a_file(tmp_path, 'KafkaServer { LOGIN user_a="x${hunter2}"; };')
    assert "hunter2" not in str(refusal.value)
    assert users_with_a_file(tmp_path, 'Client { LOGIN a="${b}"; }; KafkaServer { LOGIN user_a="${"; };') == {"a": "${"}


def test_a_user_in_two_modules_has_the_first_password(tmp_path):
    text = "KafkaServer { LOGIN user_a=first; LOGIN user_a=second user_b=b; };"
    assert users_with_a_file(tmp_path, text) == {"a": "first", "b": "b"}


def test_a_jaas_text_without_a_mechanism_counts_only_if_there_is_no_file(tmp_path, caplog):
    inline = {f"{OWN}sasl.jaas.config": f"{PLAIN_MODULE} required username=a password=b user_inline=c;"}
    assert users_with_a_file(tmp_path, "KafkaServer { LOGIN user_a=b; };", inline) == {"a": "b"}
    assert f"{OWN}sasl.jaas.config is without effect" in caplog.text
    assert users_with_a_file(tmp_path, "", inline | {"java.security.auth.login.config": None}) == {"inline": "c"}


def test_a_listener_with_only_scram_needs_no_users_of_plain():
    changes = {f"{OWN}sasl.enabled.mechanisms": "SCRAM-SHA-512", f"{OWN}plain.sasl.jaas.config": None}
    protection = security(changes | {"sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512"}, PROTOCOL).protections[
        PROTOCOL
    ]
    assert (list(protection.sides(MetadataImage)), protection.passwords) == (["SCRAM-SHA-512"], {})


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"sasl.enabled.mechanisms": ""}, f"the listener {PROTOCOL} asks for logins"),
        (
            {f"{OWN}plain.sasl.jaas.config": f"{PLAIN_MODULE} required username=a password=b;"},
            f'{PLAIN_MODULE} required user_NAME="PASSWORD";',
        ),
        ({"java.security.auth.login.config": "absent", f"{OWN}plain.sasl.jaas.config": None}, "No such file"),
    ],
)
def test_a_listener_to_which_nobody_could_log_in_refuses_the_start(changes, reason):
    with pytest.raises(SettingError, match=reason):
        security(changes, PROTOCOL)


def test_a_client_may_have_spaces_around_its_values_and_its_protocol_in_lower_case():
    module = f"{PLAIN_MODULE} required username=a password=b;"
    found = dialler({"security.protocol": "sasl_plaintext ", "sasl.mechanism": " PLAIN ", "sasl.jaas.config": module})
    assert (found.tls, found.warns, found.login().side.step(b"")) == (None, False, b"\0a\0b")


@pytest.mark.parametrize("options", ["username=a", "password=b", 'username="" password=b'])
def test_a_client_needs_both_a_name_and_a_password(options):
    properties = {"security.protocol": PROTOCOL, "sasl.mechanism": "SCRAM-SHA-256"}
    with pytest.raises(SettingError, match=f"SCRAM-SHA-256 needs sasl.jaas.config={SCRAM_MODULE} required username="):
        dialler(properties | {"sasl.jaas.config": f"{SCRAM_MODULE} required {options};"})


def test_the_log_is_silent_about_settings_that_are_used_or_have_no_effect_anywhere(caplog):
    security({"sasl.kerberos.service.name": "kafka"}, "SASL_SSL")
    assert [line for line in caplog.messages if "listener" in line] == []


# -- TLS --------------------------------------------------------------------------------------------------------------

V1_2, V1_3 = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3


@pytest.mark.parametrize(
    ("changes", "versions"),
    [
        ({}, (V1_2, V1_3)),
        ({"ssl.protocol": "TLS"}, (V1_2, V1_3)),
        ({"ssl.protocol": "TLSv1.2"}, (V1_2, V1_2)),
        ({"ssl.enabled.protocols": "TLSv1.3"}, (V1_3, V1_3)),
        ({"ssl.cipher.suites": OLDER_SUITE}, (V1_2, V1_2)),
        ({"ssl.cipher.suites": ",".join(SUITES_OF_TLS_1_3)}, (V1_3, V1_3)),
        ({"ssl.cipher.suites": ",".join([OLDER_SUITE, *SUITES_OF_TLS_1_3])}, (V1_2, V1_3)),
        ({"ssl.cipher.suites": f"{OLDER_SUITE},TLS_AES_256_GCM_SHA384", "ssl.protocol": "TLSv1.2"}, (V1_2, V1_2)),
    ],
)
def test_a_version_is_on_only_if_it_is_enabled_is_not_too_new_and_has_a_suite(changes, versions):
    context = client(changes)
    assert (context.minimum_version, context.maximum_version) == versions


SUITES = {
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256": "ECDHE-ECDSA-AES128-SHA256",
}


def test_the_suites_of_java_become_those_of_openssl_in_the_same_order():
    """The second of them is not among Python's defaults."""
    ciphers = accepting({"ssl.cipher.suites": ",".join(SUITES)}).get_ciphers()
    assert [each["name"] for each in ciphers if each["protocol"] != "TLSv1.3"] == list(SUITES.values())
    assert {suite: openssl_name(suite) for suite in SUITES} == SUITES


def test_the_identification_of_the_host_may_be_written_in_capitals():
    assert client({"ssl.endpoint.identification.algorithm": "HTTPS"}).check_hostname


def test_a_listener_logs_a_handshake_that_fails_and_no_other(caplog):
    caplog.set_level(logging.INFO, "minikafka.security")
    listener = accepting({"ssl.client.auth": "required"})
    handshake(listener, client({}))
    with pytest.raises(ssl.SSLError) as error:
        handshake(listener, client({"ssl.keystore.location": ""}))
    assert caplog.messages == [f"Failed TLS handshake: {error.value}"]


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ("ssl.keystore.location", "needs a private key and its certificate"),
        ("ssl.truststore.location", "no certificate"),
    ],
)
def test_a_store_with_only_a_key_is_refused(tmp_path, setting, reason):
    with pytest.raises(SettingError, match=f"{setting}.*{reason}"):
        accepting({setting: make_certificate(tmp_path)[1]})


def test_a_pkcs12_store_may_lack_a_password_and_its_own_certificate_comes_first(tmp_path):
    root = make_certificate(tmp_path, "root")
    own, key, issuer = (Path(path).read_bytes() for path in (*make_certificate(tmp_path, "own", root), root[0]))
    certificate, *chain = x509.load_pem_x509_certificates(own + issuer)
    data = pkcs12.serialize_key_and_certificates(
        b"a", load_pem_private_key(key, None), certificate, chain, NoEncryption()
    )
    assert read_store(data, "", "a") == (key.decode(), (own + issuer).decode())


def test_the_log_says_why_a_client_may_have_chosen_the_wrong_certificate(tmp_path, caplog):
    caplog.set_level(logging.INFO, "minikafka.security")
    stranger = client({"ssl.keystore.location": str(self_signed(tmp_path, "stranger"))})
    with pytest.raises(ssl.SSLError):
        handshake(accepting({"ssl.client.auth": "requested"}), stranger)
    assert "cannot tell a client which authorities it trusts" in caplog.text


def test_a_pipe_ends_after_its_text_and_is_closed_after_its_use():
    with piped("text") as path:
        number = int(path.removeprefix("/dev/fd/"))
        os.set_blocking(number, False)
        assert [os.read(number, 10), os.read(number, 10)] == [b"text", b""]
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(number)


def test_a_text_that_does_not_fit_into_a_pipe_is_refused():
    with pytest.raises(ValueError, match=r"it has more than \d+ bytes"), piped("x" * 2**22):
        pass
