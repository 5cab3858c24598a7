"""A password protects nothing while anybody can pose as a member.  So a node does not start with such settings.

settings/cluster_options.py refuses `default_pass`, and this file the passwords in `load_definitions`.  A password that
was set through the management API gets only a warning: the restart after a crash must not wait for a person.
"""

from random import Random

from durable.disk import Disk
from minirabbit.definitions.access import BadUser, Users
from minirabbit.definitions.document import BadDefinitions, items_of_files
from minirabbit.definitions.loading import read_definitions
from minirabbit.settings.cluster_options import NEEDS_SECRET, PUBLIC_PASSWORD, has_unprotected_links
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.starting import CannotStart


def refuse_unprotected_passwords(disk: Disk, settings: RabbitSettings) -> None:
    """Raise CannotStart if `load_definitions` gives a user a password of its own, and the links are unprotected."""
    if not has_unprotected_links(settings):
        return
    source = settings.load_definitions
    try:
        users = _declared_users(disk, settings)
    except (BadDefinitions, BadUser) as error:
        raise CannotStart(f"{source}: {error}") from None
    for user in users.by_name.values():
        if user.password_hash and not user.is_right(PUBLIC_PASSWORD):
            raise CannotStart(f"{source}: the user {user.name!r} has a password, but {NEEDS_SECRET}")


def _declared_users(disk: Disk, settings: RabbitSettings) -> Users:
    """Return the users of `load_definitions`, apart from any broker.  Raises BadDefinitions and BadUser."""
    users = Users(Random(0))  # their hashes are never stored, so any salt will do
    files = read_definitions(disk, settings)
    items = [] if files is None else items_of_files(files)
    for section, _, user in items:
        if section == "users":
            users.put(user["name"], user["password"], (), user["password_hash"], user["hashing_algorithm"])
    return users
