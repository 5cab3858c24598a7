"""The errors for a corrupt or unreadable message log.  Each text says what is wrong, and what the user can do."""

REMEDY = (
    "Restore the folder from a backup, with `definitions` and `messages` of the same moment.  Or start once with "
    "`--accept-data-loss true`, which keeps a copy of the folder and continues with what is left"
)


class CorruptLog(Exception):
    """A segment cannot be read as it is, and to start without it could lose confirmed messages.

    path      the segment
    position  in that file, of the first batch that cannot be read
    what      what is wrong, without the remedy
    """

    def __init__(self, path: str, position: int, sentence: str, remedy: str = "") -> None:
        super().__init__(f"{sentence}.  {remedy}" if remedy else sentence)
        self.path = path
        self.position = position
        self.what = sentence


class LaterVersion(CorruptLog):
    """A segment has a format that this version of the program does not know."""


def corrupt(path: str, position: int, what: str) -> CorruptLog:
    """Return the error for durable data that differs from what was written."""
    return CorruptLog(
        path,
        position,
        f"The message log is damaged: {path}, from byte {position} on: {what}.  This is not a torn tail, which would be "
        "cut off: messages that were confirmed are missing",
        REMEDY,
    )


def missing(paths: list[str]) -> CorruptLog:
    """Return the error for segments that are gone although the log did not delete them."""
    others = f" (and {len(paths) - 1} more)" if len(paths) > 1 else ""
    return CorruptLog(
        paths[0],
        0,
        f"The message log is damaged: {paths[0]} is missing{others}, and the server did not delete it.  Confirmed "
        "messages could be lost and acknowledged ones could come back",
        f"Put the file back if you have it.  {REMEDY}",
    )
