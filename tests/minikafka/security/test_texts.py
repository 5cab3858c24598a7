"""The texts that hold secrets: JAAS, the initial users, and PEM."""

from random import Random

import pytest

from minikafka.security import jaas
from minikafka.security.initial_users import parse_initial_users, warn_of_missing_users
from minikafka.security.stores import Store, read_pem, read_store
from tests.minikafka.security.rig import SHA_256

# -- JAAS -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("flag", ["required", "Requisite", "sufficient", "optional"])
def test_jaas_takes_each_flag_and_undoes_escapes(flag):
    text = rf"""M {flag} a="1\n2\r3\t4\\5\q" b='it\'s' c="" d=";";"""
    assert jaas.read_setting(text) == ("M", {"a": "1\n2\r3\t4\\5q", "b": "it's", "c": "", "d": ";"})


@pytest.mark.parametrize(
    ("written", "value"),
    [
        (r'"\101\0\477"', "A\0'7"),
        (r'"\a\b\f\v"', "\a\b\f\v"),
        ("x\xa0", "x\xa0"),
        ("x //\ra=y\n", "y"),
        ('"${x}"', "${x}"),
    ],
)
def test_a_value_is_read_as_kafkas_parser_reads_it(written, value):
    assert jaas.read_setting(f"M required a={written};").options == {"a": value}


@pytest.mark.parametrize(
    ("read", "text", "reason"),
    [
        (jaas.read_setting, "", "expected the class of a login module"),
        (jaas.read_setting, "M;", "expected `required` after the class"),
        (jaas.read_setting, "M needed;", "expected `required` after the class"),
        (jaas.read_setting, "M required", "expected an option or `;`"),
        (jaas.read_setting, "M required a b;", "expected `=` after the name of an option"),
        (jaas.read_setting, "M required a=;", "expected a value after `=`"),
        (jaas.read_setting, "M required; M required;", "expected one login module, and nothing after its `;`"),
        (jaas.read_setting, "M required; /* a", "a quotation or a comment does not end"),
        (jaas.read_file, "A { }; A { };", "two sections have the same name"),
        (jaas.read_file, "{ };", "expected the name of a section"),
        (jaas.read_file, "A M required; };", "expected `{` after the name of a section"),
        (jaas.read_file, "A { M required;", "expected the class of a login module"),
        (jaas.read_file, "A { } B { };", "expected `;` after `}`"),
    ],
)
def test_an_error_in_jaas_says_what_was_expected(read, text, reason):
    with pytest.raises(ValueError) as error:
        read(text)
    assert str(error.value) == f"invalid JAAS text: {reason}"


# -- the initial users -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("SCRAM-SHA-1=[name=a,password=b]", "expected MECHANISM="),
        ("SCRAM-SHA-256=[name=,password=b]", "expected MECHANISM="),
        ("SCRAM-SHA-256=[name=a,password=]", "expected MECHANISM="),
        ("SCRAM-SHA-256=[name=a,salt=c2FsdA==]", "expected MECHANISM="),
        ("SCRAM-SHA-256=[name=a,password=b]x", "expected MECHANISM="),
        ("SCRAM-SHA-256=[name=a,password=b,iterations=many]", "iterations must be from 4096 to 16384"),
        ("SCRAM-SHA-256=[name=a,password=b,iterations=4095]", "iterations must be from 4096 to 16384"),
        ("SCRAM-SHA-256=[name=a,password=b,iterations=16385]", "iterations must be from 4096 to 16384"),
        ("SCRAM-SHA-256=[name=a,password=b,salt=c2Fs!dA==]", "base64"),
        ("SCRAM-SHA-256=[name=a,salt=c2FsdA==,saltedpassword=a2!V5]", "base64"),
    ],
)
def test_an_initial_user_with_one_mistake_is_refused(text, reason):
    with pytest.raises(ValueError, match=reason):
        parse_initial_users(text, Random(1))


def test_an_initial_user_keeps_the_salt_and_the_iterations_that_it_is_given():
    assert parse_initial_users("SCRAM-SHA-256=[name=a,password=b,salt=c2FsdA==,iterations=4097]", Random(1)) == [
        SHA_256.credential_for("a", "b", b"salt", 4097)
    ]


def test_each_initial_user_without_a_salt_gets_16_bytes_of_its_own():
    one, other = parse_initial_users("SCRAM-SHA-256=[name=a,password=b] SCRAM-SHA-256=[name=c,password=b]", Random(1))
    assert (len(one.salt), len(other.salt), one.salt == other.salt) == (16, 16, False)


@pytest.mark.parametrize(
    ("existing", "named"), [({("b", 1), ("a", 2)}, []), ({("b", 1), ("a", 1)}, ["a"]), (set(), ["a, b"])]
)
def test_the_log_names_the_initial_users_that_lack_their_mechanism(caplog, existing, named):
    warn_of_missing_users("SCRAM-SHA-256=[name=b,password=x] SCRAM-SHA-512=[name=a,password=x]", existing)
    assert [line.rpartition(": ")[2] for line in caplog.messages] == named


# -- stores -----------------------------------------------------------------------------------------------------------


def block(label, body):
    return f"-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"


@pytest.mark.parametrize("line_end", ["\n", " ", "\\n", ""])
def test_pem_is_sorted_into_keys_and_certificates_and_gets_lines_of_64_characters(line_end):
    own, issuer = block("CERTIFICATE", "A" * 64 + "\nB"), block("CERTIFICATE", "C")
    key = block("EC PRIVATE KEY", "D")
    text = f"a comment\n{own}{block('EC PARAMETERS', 'E')}{key}{issuer}"
    assert read_pem(text.replace("\n", line_end)) == Store(key, own + issuer)


def test_pem_may_begin_with_the_byte_with_which_pkcs12_begins():
    certificate = block("CERTIFICATE", "A")
    assert read_store(b"0 is our own\n" + certificate.encode(), "", "a") == Store("", certificate)


@pytest.mark.parametrize(("start", "kind"), [(b"\xfe\xed\xfe\xed", "JKS"), (b"\xce\xce\xce\xce", "JCEKS")])
def test_a_store_of_java_is_named(start, kind):
    with pytest.raises(ValueError, match=f"^this store is {kind}, .* -destkeystore a.store.p12 "):
        read_store(start + b"\0\0\0\2", "", "a.store")
