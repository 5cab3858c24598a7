"""The name and the version that our client announces in ApiVersions (KIP-511)."""

import tomllib
from pathlib import Path

from minikafka.client.connection import SOFTWARE

PYPROJECT = Path(__file__).parents[3] / "pyproject.toml"


def test_the_client_announces_the_version_of_the_package():
    version = tomllib.loads(PYPROJECT.read_text())["project"]["version"]
    assert ("mini-kafka", version) == SOFTWARE
