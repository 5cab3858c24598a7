"""The names of minikafka in earlier releases that no present module has."""

import re

from durable.real_disk import RealDisk
from minikafka.log import data_folder
from minikafka.security.sockets import Dialler
from minikafka.settings.security_options import TRUSTED

DELETE_SUFFIX = "-delete"
LEFTOVERS = (".deleted", ".cut", ".new", ".cleaned", ".swap")
NO_ENCRYPTION = f"a PLAINTEXT listener has neither TLS nor logins; {TRUSTED}"
PLAINTEXT = 0  # the number of that security protocol
LISTENERS_NAMED_SO = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"
LOOKAROUND = re.compile(r"(?<!\\)\(\?<?[=!]")
SNAPSHOT_ENTRIES = 10_000
WIDE_ESCAPE = re.compile(r"\\[uUN]")


class DataFolder(data_folder.DataFolder):
    """A log directory on the real disk."""

    def __init__(self, path: str) -> None:
        super().__init__(RealDisk(), path)


class ResolvingDialler(Dialler):
    """A copy of `dialler`.  Every Dialler now uses the resolver of its process."""

    def __init__(self, dialler: Dialler, resolver: object) -> None:
        super().__init__(dialler.tls, dialler.login, dialler.warns)
