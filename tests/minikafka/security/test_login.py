"""The order of the requests of a login, and what each side is told.  KIP-43, KIP-152."""

import pytest

from minikafka.security.plain import LoginFailed
from minikafka.security.protection import MECHANISMS
from minikafka.wire.errors import ErrorCode
from minikafka.wire.frame import read_response, request_frame
from minikafka.wire.messages.cluster import ApiVersionsRequest, ApiVersionsResponse
from minikafka.wire.messages.metadata import MetadataRequest
from minikafka.wire.messages.security import (
    SaslAuthenticateResponse,
    SaslHandshakeResponse,
)
from tests.minikafka.security.clients import client_login
from tests.minikafka.security.rig import PASSWORD, RIGHT, USER, bare, handshake, refused, server_login, token


def versions(version=0, software="test"):
    return request_frame(ApiVersionsRequest(client_software_name=software, client_software_version="1"), version, 7)


def with_version(frame, version):
    return frame[:6] + version.to_bytes(2, "big") + frame[8:]


TOO_NEW = with_version(versions(3), 99)


@pytest.mark.parametrize("version", [0, 1, 2])
def test_a_login_is_done_with_its_last_token_and_not_before(version):
    server = server_login()
    (_, first), (offer, second), (last, third) = (
        (server.step(frame), server.done) for frame in (versions(), handshake(), token(version=version))
    )
    assert (first, second, third) == (False, False, True)
    assert read_response(offer, SaslHandshakeResponse, 1) == (7, SaslHandshakeResponse(mechanisms=list(MECHANISMS)))
    assert read_response(last, SaslAuthenticateResponse, version) == (
        7,
        SaslAuthenticateResponse(error_message="", auth_bytes=b""),
    )


@pytest.mark.parametrize(
    ("frames", "reason"),
    [
        ([request_frame(MetadataRequest(topics=[]), 1, 7)], "Metadata 1 came before the login"),
        ([handshake(), request_frame(MetadataRequest(topics=[]), 1, 7)], "Metadata 1 came before the login"),
        ([with_version(handshake(), 2)], "SaslHandshake 2 came before the login"),
        ([handshake(), with_version(token(version=2), 3)], "SaslAuthenticate 3 came before the login"),
        ([token()], "SaslAuthenticate came instead of SaslHandshake"),
        ([versions(), versions()], "ApiVersions came instead of SaslHandshake"),
        ([bare(b"\0")], "malformed request: a request header cut short"),
        ([handshake(version=0), bare(RIGHT + b"x")], "Invalid username or password"),
        ([TOO_NEW] * 11, "too many requests came before the login"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_these_frames_end_the_connection_without_an_answer(frames, reason):
    refusal = refused(*frames)
    assert (str(refusal), refusal.last) == (reason, b"")


def test_an_unknown_mechanism_is_answered_with_the_enabled_ones():
    refusal = refused(handshake("x" * 41))
    assert str(refusal) == f"the mechanism '{'x' * 40}' is not enabled"
    assert read_response(refusal.last, SaslHandshakeResponse, 1)[1] == SaslHandshakeResponse(
        error_code=ErrorCode.UNSUPPORTED_SASL_MECHANISM, mechanisms=list(MECHANISMS)
    )


@pytest.mark.parametrize(
    ("frame", "kind", "version"), [(handshake(), SaslHandshakeResponse, 1), (versions(), ApiVersionsResponse, 0)]
)
def test_a_login_cannot_begin_again_after_its_handshake(frame, kind, version):
    last = refused(handshake("SCRAM-SHA-256"), frame).last
    assert read_response(last, kind, version)[1].error_code == ErrorCode.ILLEGAL_SASL_STATE


def test_a_wrong_password_is_answered_with_an_error():
    assert read_response(refused(handshake(), token(RIGHT + b"x")).last, SaslAuthenticateResponse, 1)[1] == (
        SaslAuthenticateResponse(
            error_code=ErrorCode.SASL_AUTHENTICATION_FAILED,
            error_message="Authentication failed: Invalid username or password",
            auth_bytes=b"",
        )
    )


def test_a_client_that_is_too_new_learns_in_which_versions_it_may_ask():
    own = ApiVersionsResponse.Api(api_key=18, min_version=0, max_version=4)
    assert read_response(server_login().step(TOO_NEW), ApiVersionsResponse, 0) == (
        7,
        ApiVersionsResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, api_keys=[own]),
    )


def test_a_client_may_ask_for_the_versions_until_it_has_got_them():
    server = server_login()
    errors = [
        read_response(server.step(versions(3, software)), ApiVersionsResponse, 3)[1].error_code
        for software in ("no name", "no name", "test")
    ]
    assert errors == [ErrorCode.INVALID_REQUEST, ErrorCode.INVALID_REQUEST, 0]


def test_a_login_may_have_ten_frames():
    server = server_login()
    for frame in *[TOO_NEW] * 8, handshake(), token():
        server.step(frame)
    assert server.done


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_after_version_0_of_the_handshake_tokens_travel_without_a_header(mechanism):
    client, server = client_login(mechanism, USER, PASSWORD).side, server_login()
    server.step(handshake(mechanism, 0))
    said = client.step(b"")
    while not client.done:
        frame = server.step(bare(said))
        assert frame == bare(frame[4:])
        said = client.step(frame[4:])
    assert server.done


def test_our_client_says_what_the_server_has_refused():
    offer = server_login().step(handshake())
    for frames, reason in (
        ([refused(handshake("OTHER")).last], f"PLAIN is not among the listener's mechanisms {list(MECHANISMS)}"),
        (
            [offer, refused(handshake(), token(b"\0a\0b")).last],
            "the server says 'Authentication failed: Invalid username or password'",
        ),
        ([bare(b"\0")], "malformed response: a response header cut short"),
    ):
        client = client_login("PLAIN", USER, PASSWORD)
        with pytest.raises(LoginFailed) as failure:
            for frame in frames:
                client.step(frame)
        assert (str(failure.value), client.done) == (reason, False)
