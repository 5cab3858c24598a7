"""The settings that a node loads from the variables of a container image."""

from minikafka.main import with_image_variables
from minikafka.security.protection import Security
from minikafka.settings.addresses import listeners_of
from minikafka.settings.options import OPTIONS
from serving.config import Given


def loaded(*from_file: Given):
    return OPTIONS.load(with_image_variables(from_file, {}))


def protections():
    return Security(settings := loaded(), listeners_of(settings)).protections
