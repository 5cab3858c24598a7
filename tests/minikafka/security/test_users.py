"""The users of SCRAM in the metadata log.  tests/golden/stories/logins.py compares the requests with Apache Kafka."""

from random import Random

from minikafka.controller.controller import Controller
from minikafka.controller.features import MINIKAFKA_VERSION
from minikafka.controller.image import MetadataImage
from minikafka.controller.state import ControllerSettings
from minikafka.records.metadata_entries import decode_records, encode_records
from minikafka.security.founding import warn_of_missing_users
from minikafka.security.users import altered
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.security import AlterUserScramCredentialsRequest as Alter

ANN = "SCRAM-SHA-256=[name=ann,password=secret]"
BOB = Alter(
    deletions=[],
    upsertions=[Alter.Upsertion(name="bob", mechanism=2, iterations=4096, salt=b"s", salted_password=b"salted")],
)


def founded():
    image = MetadataImage()
    (first,) = Controller(image, ControllerSettings(add_scram=ANN), Random(1)).activate(0)
    image.apply(first.records, 0, 1)
    return image


def test_a_snapshot_keeps_the_users_and_has_no_password():
    image, restored = founded(), MetadataImage()
    image.apply(altered(image, BOB)[0], 1, 1)
    snapshot = encode_records(list(image.copy().records()))
    restored.apply(decode_records(snapshot), 1, 1)
    assert restored.credentials == image.credentials and list(image.credentials) == [("ann", 1), ("bob", 2)]
    assert b"secret" not in snapshot and b"salted" not in snapshot


def test_a_founding_user_that_was_deleted_does_not_come_back(caplog):
    image = founded()
    image.apply(altered(image, Alter(deletions=[Alter.Deletion(name="ann", mechanism=1)], upsertions=[]))[0], 1, 1)
    assert Controller(image, ControllerSettings(add_scram=ANN), Random(1)).activate(0) == []
    warn_of_missing_users(ANN, image.credentials)
    assert caplog.messages == [
        "mini.add.scram counts only for a new cluster.  Make these users with kafka-configs: ann"
    ]


def test_users_wait_for_the_feature_level():
    image = founded()
    del image.features[MINIKAFKA_VERSION]
    records, response = altered(image, BOB)
    assert (records, response.results[0].error_code) == ([], ErrorCode.UNSUPPORTED_VERSION)
    assert "mini kafka features upgrade" in response.results[0].error_message
