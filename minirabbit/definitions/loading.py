"""Reads the definitions that `load_definitions` names at each start: one file, or all files of a folder.

Source: https://www.rabbitmq.com/docs/definitions, "Definition Import at Node Boot Time".
"""

import hashlib

from durable.disk import Disk
from minirabbit.definitions.document import BadDefinitions, DefinitionFiles
from minirabbit.settings.environment import is_folder, matching_files
from minirabbit.settings.typed_settings import RabbitSettings
from serving.documents import parse_json


def read_definitions(disk: Disk, settings: RabbitSettings) -> DefinitionFiles | None:
    """Return the documents that the settings name, or None if they name none.  Raises BadDefinitions."""
    source = settings.load_definitions
    if not source:
        return None
    documents = {}
    digest = hashlib.sha256()
    path = source  # an error names the path that was being read
    try:
        paths = matching_files(disk, source, "*") if is_folder(disk, source) else [source]
        for path in paths:
            content = disk.read(path)
            digest.update(content)
            name = path.removeprefix(source).removeprefix("/")
            documents[name] = parse_json(content)
    except OSError as error:
        raise BadDefinitions(f"cannot read {path!r}: {error.strerror}") from None
    except ValueError as error:
        raise BadDefinitions(f"{path!r} is not valid JSON: {error}") from None
    return DefinitionFiles(documents, digest.hexdigest() if settings.definitions_skip_if_unchanged else "")
