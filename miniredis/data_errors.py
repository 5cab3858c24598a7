"""Why a write of the master or of the log has failed here, although it succeeded when it first ran.

    the request is not understood    it has an option of a newer Redis, say.  A replica stops, and a start is refused.
    the data differs                 as on a writable replica, or after `redis.set_repl`.  Both go on, as in Redis.

An error that is not known to come from the data counts as the first kind.
"""

from miniredis.command import Command
from miniredis.errors import IndexOutOfRange, NoSuchKey, NotAFloat, NotAnInteger, RedisError

OF_THE_DATA = (
    *("WRONGTYPE", "BUSYKEY", "BUSYGROUP", "NOGROUP", "INVALIDOBJ", NoSuchKey.text, IndexOutOfRange.text),
    *("ERR hash value is not", "ERR increment or decrement would", "ERR increment would", "ERR resulting score"),
    *("ERR The ID specified in X", "ERR The entries_added specified", "ERR The stream has exhausted"),
    "ERR The XGROUP subcommand requires the key",
)
"""How the errors begin that only the stored data can cause."""


def comes_from_the_data(command: Command, error: RedisError) -> bool:
    """Return whether the command was understood, and has failed on what its keys hold."""
    # The word that is no number may be the stored value.  But if the command has options, it may be an unknown one.
    has_no_options = command.fewest == command.most
    is_stored_value = has_no_options and error.text in (NotAnInteger.text, NotAFloat.text)
    return is_stored_value or error.text.startswith(OF_THE_DATA)
