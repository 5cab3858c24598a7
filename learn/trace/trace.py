"""A trace: a recording that is ready to be shown, and the notes that a reader needs in order to trust it."""

import math
import shlex
from collections.abc import Iterator, Mapping, Sequence

from .connections import CLIENT
from .decode import MESSAGES_MAX
from .masking import Mask
from .record.calls import CALLS_MAX, LINES_MAX, PERIOD_S
from .record.folder import MEGABYTES_MAX
from .recording import Recording
from .sections import sections_of
from .story import Story
from .values import encoded

WORD_BYTES_MAX = 300


class Trace:
    """The sections of a recording, and the mask for its passwords.  `command` is the page's title."""

    def __init__(self, files: Mapping[str, bytes], command: Sequence[str], introduction: str = "") -> None:
        self.recording = Recording(files)
        self.story = Story(self.recording)
        self.sections = sections_of(self.story)
        self.mask = self._collect_passwords(command)
        self.title = shlex.join(self.mask.text([encoded(word)], WORD_BYTES_MAX) for word in command)
        self.introduction = introduction
        undecoded = [message for message in self.story.messages if not message.decoded.is_understood]
        self.undecoded_bytes = sum(message.decoded.end - message.decoded.start for message in undecoded)
        unread = (message.first_chunk.step.time for message in undecoded if message.source == CLIENT)
        self.hides_data_from = min(unread, default=math.inf)
        """From this time on, the servers may hold a password that we do not know."""

    def _collect_passwords(self, command: Sequence[str]) -> Mask:
        mask = Mask()
        mask.search_command(command)
        for _, setting in self.recording.effects("setting"):
            mask.search_setting(setting.text, setting.data)
        for message in self.story.messages:
            decoded = message.decoded
            for password in decoded.passwords:
                mask.add(password)
            if message.source == CLIENT:
                mask.search(decoded.stream[decoded.start : decoded.end])
                mask.search(b"".join(decoded.values_of("chunk")))  # an HTTP body may be cut anywhere
        return mask

    def warnings(self) -> Iterator[str]:
        """Yield a sentence for each thing that is missing from this trace."""
        recording = self.recording
        if recording.is_full:
            seconds = max(recording.ended - recording.began, 0)
            yield f"The recording stopped after {seconds:.1f} s, at {MEGABYTES_MAX} MB from one node. The command went on."
        if not any(message.source == CLIENT for message in self.story.messages):
            yield "No client has sent anything to these servers."
        if self.undecoded_bytes:
            yield (
                f"{self.undecoded_bytes:,} bytes were not decoded: they are TLS, HTTP/2, malformed or incomplete, "
                f"or come after {MESSAGES_MAX:,} messages of one connection."
            )
        if self.hides_data_from < math.inf:
            yield "From the first such byte of a client on, the text in variables and files is hidden."

    def notes(self) -> Iterator[str]:
        """Yield a sentence for each thing that tracing changes or leaves out."""
        for change in sorted({effect.text for _, effect in self.recording.effects("changed setting")}):
            yield f"Set for tracing: {change}."
        yield "The servers run on asyncio's own event loop instead of uvloop. Tracing makes them much slower."
        yield "A message stands where its first byte was sent. One from a client stands where that byte was read."
        yield (
            f"Each function is recorded for up to {CALLS_MAX} calls in {PERIOD_S} seconds, and for fewer in a flood. "
            f"Each call is recorded for {LINES_MAX} lines. A step that went beyond that says so."
        )
        yield "A long value is cut at the sign …, and a line in a loop shows the last value that it assigned."
        yield (
            "Not recorded: the client's code, Lua scripts, codecs, the socket code in serving/, UDP, the lab's readiness "
            "probes, and files that are written by a child process or past durable/."
        )
