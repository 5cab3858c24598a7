"""Brokers of different age: a feature is finalized when all support it, and keeps the others out from then on."""

import pytest

from minikafka.controller.features import FEATURES, SAFE_DOWNGRADE, TRANSACTION_VERSION, UNSAFE_DOWNGRADE, UPGRADE
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.cluster import UpdateFeaturesRequest
from minikafka.wire.messages.controller import BrokerRegistrationRequest
from tests.minikafka.controller.cluster import Cluster, registration


def register(cluster, newest):
    """Register a broker that supports transaction.version up to `newest`; 0 means that it does not name it."""
    levels = {name: each.maximum for name, each in FEATURES.items()} | {TRANSACTION_VERSION: newest}
    Feature = BrokerRegistrationRequest.Feature
    features = [Feature(name=name, max_supported_version=level) for name, level in levels.items() if level]
    return cluster.ask(registration(features=features)).error_code


def finalize(cluster, level, upgrade_type=UPGRADE):
    update = UpdateFeaturesRequest.FeatureUpdate(
        feature=TRANSACTION_VERSION, max_version_level=level, upgrade_type=upgrade_type
    )
    return cluster.ask(UpdateFeaturesRequest(feature_updates=[update]))


@pytest.mark.parametrize("newest", [0, 1])
def test_a_broker_that_lacks_a_finalized_level_is_refused(newest):
    assert register(Cluster(), newest) == ErrorCode.UNSUPPORTED_VERSION


@pytest.mark.parametrize("newest, reason", [(0, "does not support this feature."), (1, "only supports versions 0-1")])
def test_a_level_waits_for_every_registered_broker(newest, reason):
    cluster = Cluster()
    del cluster.image.features[TRANSACTION_VERSION], cluster.follower.features[TRANSACTION_VERSION]
    assert register(cluster, newest) == ErrorCode.NONE
    assert finalize(cluster, 2).error_message.endswith(reason)
    assert register(cluster, 2) == finalize(cluster, 2).error_code == ErrorCode.NONE
    assert cluster.image.features[TRANSACTION_VERSION] == 2


def test_transactions_can_go_back_to_their_first_version_but_not_be_turned_off():
    cluster = Cluster()
    assert finalize(cluster, 1, SAFE_DOWNGRADE).error_code == ErrorCode.NONE
    assert finalize(cluster, 0, UNSAFE_DOWNGRADE).error_code == ErrorCode.INVALID_UPDATE_VERSION
