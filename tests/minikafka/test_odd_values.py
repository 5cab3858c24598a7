"""Strings that only the flexible versions can carry, and numbers at or beyond the end of their range."""

import asyncio
import math

import pytest

from minikafka.records.coordinator import GroupMetadataValue, decode_versioned, encode_versioned
from minikafka.records.record import Record
from minikafka.settings.java_values import real_number, real_text
from minikafka.wire.compile import decode, encode
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.groups import FindCoordinatorResponse
from tests.contracts.bystander.kafka import (
    BROKER_CONFIG,
    JOIN,
    OFFSETS,
    TOPIC_CONFIG,
    Busy,
    Coordinating,
    ask,
    attempt,
)
from tests.contracts.servers.kafka.subject import TOPIC
from tests.contracts.subject import play

LONGEST = "x" * 32_767
TOO_LONG = "é" * 16_384


def on_a_broker(scenario, kind=Coordinating):
    """Return the result of `scenario`.  A traceback in the log fails the test."""

    async def run(subject):
        await subject.start()
        return await scenario(subject)

    return play(kind, run)


async def set_config(kind, name, setting, value, version=1):
    resource = {"resource_type": kind, "resource_name": name, "configs": [{"name": setting, "value": value}]}
    return (await ask("IncrementalAlterConfigs", version, resources=[resource])).responses[0].error_code


@pytest.mark.parametrize(
    ("api", "version", "fields"),
    [
        ("JoinGroup", 9, {**JOIN, "group_id": TOO_LONG}),
        ("JoinGroup", 9, {**JOIN, "group_id": "g", "protocol_type": TOO_LONG}),
        ("JoinGroup", 9, {**JOIN, "group_id": "g", "protocols": [{"name": TOO_LONG}]}),
        ("JoinGroup", 9, {**JOIN, "group_id": "g", "group_instance_id": TOO_LONG}),
        ("OffsetCommit", 8, {"group_id": TOO_LONG, "topics": OFFSETS}),
        ("InitProducerId", 4, {"transactional_id": TOO_LONG, "transaction_timeout_ms": 1000}),
    ],
)
def test_a_string_that_a_coordinator_cannot_store_closes_the_connection_and_nothing_is_kept(api, version, fields):
    async def scenario(subject):
        responses = [await attempt(api, version, **fields) for _ in range(2)]
        return responses, (await ask("ListGroups", 2)).groups, (await ask("ListTransactions", 0)).transaction_states

    assert on_a_broker(scenario) == ([None, None], [], [])


def test_the_longest_group_id_is_accepted_and_listed():
    async def scenario(subject):
        joined = await ask("JoinGroup", 3, group_id=LONGEST, **JOIN)
        return joined.error_code, [each.group_id for each in (await ask("ListGroups", 0)).groups]

    assert on_a_broker(scenario) == (ErrorCode.NONE, [LONGEST])


def test_a_member_id_that_its_uuid_makes_too_long_gets_an_error_and_the_group_stays_readable():
    async def scenario(subject):
        joined = await ask("JoinGroup", 3, client_id=LONGEST, group_id="g", **JOIN)
        return joined.error_code, (await ask("DescribeGroups", 4, groups=["g"])).groups[0].members

    assert on_a_broker(scenario) == (ErrorCode.UNKNOWN_SERVER_ERROR, [])


def test_a_long_string_that_is_not_stored_gets_the_error_of_its_request():
    async def scenario(subject):
        unknown_topic = [{"name": "unknown", "partitions": [{}]}]
        return [
            (await ask("JoinGroup", 9, group_id=TOO_LONG, member_id="m", **JOIN)).error_code,
            (await ask("Heartbeat", 4, group_id=TOO_LONG, member_id="m")).error_code,
            (await ask("OffsetCommit", 8, group_id=TOO_LONG, topics=unknown_topic)).topics[0].partitions[0].error_code,
            (await ask("InitProducerId", 4, transactional_id=TOO_LONG, transaction_timeout_ms=0)).error_code,
            (await ask("ConsumerGroupHeartbeat", 1, group_id=TOO_LONG, member_id="m")).error_code,
            (await ask("CreateTopics", 7, topics=[{"name": TOO_LONG}])).topics[0].error_code,
        ]

    assert on_a_broker(scenario) == [
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.INVALID_TRANSACTION_TIMEOUT,
        ErrorCode.INVALID_REQUEST,
        ErrorCode.INVALID_TOPIC_EXCEPTION,
    ]


def test_an_error_that_quotes_a_long_string_arrives_in_an_older_version():
    async def scenario(subject):
        created = await ask("CreateTopics", 4, topics=[{"name": LONGEST}])
        return created.topics[0].error_code, await set_config(TOPIC_CONFIG, TOPIC, "segment.ms", LONGEST, version=0)

    assert on_a_broker(scenario) == (ErrorCode.INVALID_TOPIC_EXCEPTION, ErrorCode.INVALID_CONFIG)


def test_an_error_text_is_cut_after_a_whole_character():
    decoded, _ = decode(FindCoordinatorResponse, 1, encode(FindCoordinatorResponse(error_message=TOO_LONG), 1))
    assert decoded.error_message == TOO_LONG[:-1]


def test_a_broker_takes_no_setting_that_an_older_version_could_not_describe():
    async def scenario(subject):
        return [await set_config(BROKER_CONFIG, "1", *pair) for pair in ((TOO_LONG, "1"), ("unknown", TOO_LONG))]

    assert on_a_broker(scenario) == [ErrorCode.INVALID_CONFIG] * 2


def test_a_stored_record_with_a_long_string_is_read():
    value = GroupMetadataValue(protocol_type=TOO_LONG)
    assert decode_versioned(GroupMetadataValue, encode_versioned(value, 4)) == value


@pytest.mark.parametrize("text", ["NaN", "Infinity", "-Infinity"])
def test_a_number_that_is_not_finite_is_printed_as_it_is_read(text):
    assert not math.isfinite(real_number(text))
    assert real_text(real_number(text)) == text


@pytest.mark.parametrize(
    ("kind", "name", "setting", "text"),
    [
        (TOPIC_CONFIG, TOPIC, "min.cleanable.dirty.ratio", "NaN"),
        (BROKER_CONFIG, "1", "log.cleaner.io.max.bytes.per.second", "Infinity"),
    ],
)
def test_a_setting_that_is_not_finite_is_described(kind, name, setting, text):
    async def scenario(subject):
        await set_config(kind, name, setting, text)
        resource = {"resource_type": kind, "resource_name": name, "configuration_keys": [setting]}
        return (await ask("DescribeConfigs", 1, resources=[resource])).results[0].configs[0].value

    assert on_a_broker(scenario) == text


def test_the_cleaner_works_without_a_limit_if_its_rate_is_nan():
    async def scenario(subject):
        await set_config(BROKER_CONFIG, "1", "log.cleaner.io.max.bytes.per.second", "NaN")
        await set_config(TOPIC_CONFIG, TOPIC, "segment.ms", "100")
        await subject.append([Record(b"key", b"x" * 40_000), Record(b"key", b"new")])
        await asyncio.sleep(3)
        return await subject.read()

    assert on_a_broker(scenario, Busy) == [b"new"]


def test_an_offset_with_the_longest_retention_is_kept():
    async def scenario(subject):
        await ask("OffsetCommit", 2, group_id="g", retention_time_ms=2**63 - 1, topics=OFFSETS)
        await asyncio.sleep(3)
        return (await ask("OffsetFetch", 2, group_id="g", topics=None)).topics[0].partitions[0].committed_offset

    assert on_a_broker(scenario, Busy) == 1
