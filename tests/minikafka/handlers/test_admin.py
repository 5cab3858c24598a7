"""What a broker passes on to the controller."""

import pytest

from minikafka.controller.features import SAFE_DOWNGRADE, UPGRADE
from minikafka.handlers.admin import newest_form, oldest_form
from minikafka.network.controller_channel import unwrap, wrap
from minikafka.wire.compile import decode, encode
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.cluster import UpdateFeaturesRequest, UpdateFeaturesResponse
from minikafka.wire.messages.topics import DeleteTopicsRequest, DeleteTopicsResponse
from minikafka.wire.types import ZERO_UUID

Topic = DeleteTopicsRequest.Topic


@pytest.mark.parametrize("version", range(1, 7))
def test_topics_to_delete_reach_another_nodes_controller_in_any_version(version):
    named = {"topic_names": ["a", "b"]} if version < 6 else {"topics": [Topic(name="a"), Topic(name="b")]}
    encoded = encode(DeleteTopicsRequest(timeout_ms=7, **named), version)
    request, _ = decode(DeleteTopicsRequest, version, encoded)
    newest_form(request)
    assert unwrap(wrap(request)) == DeleteTopicsRequest(
        timeout_ms=7, topics=[Topic(name="a", topic_id=ZERO_UUID), Topic(name="b", topic_id=ZERO_UUID)]
    )


@pytest.mark.parametrize("version, error", [(1, 42), (2, 42), (3, 73), (6, 73)])
def test_a_deletion_that_is_switched_off_is_refused_in_words_that_the_client_knows(version, error):
    response = DeleteTopicsResponse(
        responses=[DeleteTopicsResponse.Topic(name="a", error_code=ErrorCode.TOPIC_DELETION_DISABLED)]
    )
    oldest_form(DeleteTopicsRequest(), response, version)
    assert response.responses[0].error_code == error


def test_features_are_changed_for_clients_of_every_version():
    Update = UpdateFeaturesRequest.FeatureUpdate
    encoded = encode(
        UpdateFeaturesRequest(feature_updates=[Update(feature="a", allow_downgrade=True), Update(feature="b")]), 0
    )
    request, _ = decode(UpdateFeaturesRequest, 0, encoded)
    newest_form(request)
    assert [update.upgrade_type for update in request.feature_updates] == [SAFE_DOWNGRADE, UPGRADE]
    response = UpdateFeaturesResponse(error_message=None)
    oldest_form(request, response, 1)
    assert [(result.feature, result.error_code) for result in response.results] == [("a", 0), ("b", 0)]
