"""The SCRAM users, which `kafka-configs --entity-type users` lists and changes.

    AlterUserScramCredentials ──> a broker ──> the controller ──> UserScramCredentialRecord ──> the image of every node

The client salts the password itself, so no broker ever sees it.  A login looks its user up in the node's image.  So a
change counts for the next login, and connections that are open stay open.

Source: KIP-554, KIP-900; Kafka `ScramControlManager`, `ScramImage`.
"""

from collections import Counter

from minikafka.controller.features import MINIKAFKA_VERSION, require_feature
from minikafka.controller.image import MetadataImage
from minikafka.controller.state import ControllerState, Decision, decided
from minikafka.records.metadata import MetadataRecord, RemoveUserScramCredentialRecord
from minikafka.security.scram import ITERATIONS, SCRAMS
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.security import AlterUserScramCredentialsRequest as AlterRequest
from minikafka.wire.messages.security import AlterUserScramCredentialsResponse as AlterResponse
from minikafka.wire.messages.security import DescribeUserScramCredentialsResponse as DescribeResponse

NAME_BYTES_MAX = 32_767  # Java's clients cannot read a response with a longer string
BY_NUMBER = {scram.number: scram for scram in SCRAMS.values()}
Change = AlterRequest.Deletion | AlterRequest.Upsertion


def alter_credentials(state: ControllerState, request: AlterRequest, now_ms: int) -> Decision:
    """Decide to set and delete credentials."""
    return decided(*altered(state.image, request))


def altered(image: MetadataImage, request: AlterRequest) -> tuple[list[MetadataRecord], AlterResponse]:
    """Return the records and the response for a request.  Each user gets its own error, and may occur only once."""
    changes: list[Change] = [*request.deletions, *request.upsertions]
    counts = Counter(change.name for change in changes)
    records = []
    results = {}
    for change in changes:
        result = AlterResponse.Result(user=change.name, error_message=None)
        results[change.name] = result
        try:
            if counts[change.name] > 1:
                raise KafkaError(
                    ErrorCode.DUPLICATE_RESOURCE, "A user credential cannot be altered twice in the same request"
                )
            records.append(record_for(image, change))
        except KafkaError as error:
            result.error_code = error.code
            result.error_message = str(error)
    return records, AlterResponse(results=list(results.values()))


def record_for(image: MetadataImage, change: Change) -> MetadataRecord:
    """Return the record that carries out one change.  Raises KafkaError."""
    require_feature(image, MINIKAFKA_VERSION, "Storing a SCRAM user")
    if not change.name:
        raise KafkaError(ErrorCode.UNACCEPTABLE_CREDENTIAL, "Username must not be empty")
    if (scram := BY_NUMBER.get(change.mechanism)) is None:
        raise KafkaError(ErrorCode.UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism")
    if isinstance(change, AlterRequest.Deletion):
        if (change.name, change.mechanism) not in image.credentials:
            raise KafkaError(ErrorCode.RESOURCE_NOT_FOUND, "Attempt to delete a user credential that does not exist")
        return RemoveUserScramCredentialRecord(name=change.name, mechanism=change.mechanism)
    if len(change.name.encode()) > NAME_BYTES_MAX:
        raise KafkaError(ErrorCode.UNACCEPTABLE_CREDENTIAL, f"Username must not be longer than {NAME_BYTES_MAX} bytes")
    if change.iterations not in ITERATIONS:
        how = "few" if change.iterations < ITERATIONS.start else "many"
        raise KafkaError(ErrorCode.UNACCEPTABLE_CREDENTIAL, f"Too {how} iterations")
    return scram.credential(change.name, bytes(change.salted_password), bytes(change.salt), change.iterations)


def describe_credentials(image: MetadataImage, names: list[str]) -> DescribeResponse:
    """Return the mechanisms and iterations of the users `names`, or of all users if it is empty."""
    Result = DescribeResponse.Result
    results = []
    counts = Counter(names) if names else {name: 1 for name, _ in image.credentials}
    for name, count in counts.items():
        result = Result(user=name, error_message="", credential_infos=[])
        found = [image.credentials[name, number] for number in BY_NUMBER if (name, number) in image.credentials]
        if count > 1:
            result.error_code = ErrorCode.DUPLICATE_RESOURCE
            result.error_message = f"Cannot describe SCRAM credentials for the same user twice: {name}"
        elif not found:
            result.error_code = ErrorCode.RESOURCE_NOT_FOUND
            result.error_message = f"Attempt to describe a user credential that does not exist: {name}"
        else:
            result.credential_infos = [
                Result.CredentialInfo(mechanism=each.mechanism, iterations=each.iterations) for each in found
            ]
        results.append(result)
    return DescribeResponse(error_message="", results=results)
