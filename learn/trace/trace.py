"""A trace: a recording that is ready to be shown, and the notes that a reader needs in order to trust it."""

import math
import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from .connections import CLIENT, Message
from .decode import MESSAGES_MAX
from .masking import Mask, passwords_in, passwords_in_command, passwords_in_setting
from .names import Names
from .record.calls import CALLS_MAX, LINES_MAX, PERIOD_S
from .record.folder import MEGABYTES_MAX
from .recording import Recording, Step
from .sections import sections_of
from .story import Story
from .values import encoded

WORD_BYTES_MAX = 300


class Trace:
    """The sections of a recording, and the mask for its passwords.

    command   the page's title
    subject   the function at which the page opens
    """

    def __init__(
        self, files: Mapping[str, bytes], command: Sequence[str], introduction: str = "", subject: str = ""
    ) -> None:
        self.recording = Recording(files)
        self.story = Story(self.recording)
        self.sections = sections_of(self.story)
        self.names = Names(self.story.messages, self.recording.node_at)
        self._passwords_of_turn = _passwords_by_turn(self.story.messages)
        passwords = self._all_passwords(command)
        self.mask = Mask()
        for password in passwords:
            self.mask.add(password)
        for message in self.story.messages:
            for name, separator, value in message.decoded.named_values:
                self.mask.add_named_value(name, separator, value)
        title_mask = self.mask.for_place_of(passwords)  # the command may name any of them
        self.title = shlex.join(title_mask.text([encoded(word)], WORD_BYTES_MAX) for word in command)
        self.introduction = introduction
        self.subject = subject
        undecoded = [message for message in self.story.messages if not message.decoded.is_understood]
        self.undecoded_bytes = sum(message.decoded.end - message.decoded.start for message in undecoded)
        unread = (message.first_chunk.step.time for message in undecoded if message.source == CLIENT)
        self.hides_data_from = min(unread, default=math.inf)
        """From this time on, the servers may hold a password that we do not know."""

    def _all_passwords(self, command: Sequence[str]) -> set[bytes]:
        passwords = set(passwords_in_command(command))
        for _, setting in self.recording.effects("setting"):
            passwords.update(passwords_in_setting(setting.text, setting.data))
        return passwords.union(*self._passwords_of_turn.values())

    def mask_at(self, step: Step) -> Mask:
        """Return the mask for the messages, variables and writes of a step."""
        passwords = self._passwords_of_turn.get(step.turn[0])
        return self.mask.for_place_of(passwords) if passwords else self.mask

    def warnings(self) -> Iterator[str]:
        """Yield a sentence for each thing that is missing from this trace."""
        recording = self.recording
        if recording.is_full:
            seconds = max(recording.ended - recording.began, 0)
            yield f"The recording stopped after {seconds:.1f} s, at {MEGABYTES_MAX} MB from one node. The command went on."
        has_fault = any(section.kind == "fault" for section in self.sections)
        if not has_fault and not any(message.source == CLIENT for message in self.story.messages):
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
        yield (
            "Masked: the passwords in settings, on the command line, in each protocol's authentication, and in commands that "
            "set one. A secret in your own data is found only in a URL, or after a name such as password, secret or api_key. "
            "The password guest, and one of up to three bytes, is masked only where it was found."
        )
        yield (
            "Cookies, and HTTP fields such as X-User, are masked in their fields. Elsewhere, such a value is masked only if "
            "its name is that of a credential, and it is no short word, URL, path or e-mail address."
        )
        if self.recording.command_nodes:
            yield (
                "Of your own nodes, only the messages to and from the servers are recorded. A connection that such a node "
                "has closed before the server accepts it is shown as that of a client."
            )
        if self.names.actors:
            yield "The actors of vector clocks are random numbers. The first 26 are shown as letters."
        for change in sorted({effect.text for _, effect in self.recording.effects("changed setting")}):
            yield f"Set for tracing: {change}."
        yield (
            "As in mini run, Redis, Kafka and kvstore reply without an fsync, unless their settings ask for one. "
            "In mini up, they wait for it by default."
        )
        yield "The servers run on asyncio's own event loop instead of uvloop. Tracing makes them much slower."
        yield "A message stands where its first byte was sent. One from a client stands where that byte was read."
        yield (
            f"Each function is recorded for up to {CALLS_MAX} calls in {PERIOD_S} seconds, and for fewer in a flood. "
            f"Each call is recorded for {LINES_MAX} lines. A step that went beyond that says so, unless it lacks only "
            "functions that an idle server runs too."
        )
        yield "A long value is cut at the sign …. A line in a loop shows its first rounds and its last one."
        yield (
            "Not recorded: the client's code, Lua scripts, codecs except the RESP parser, the socket code in serving/, UDP, "
            "the lab's readiness probes, and files that are written by a child process or past durable/."
        )


def _passwords_by_turn(messages: Sequence[Message]) -> dict[Step, set[bytes]]:
    """Return the passwords in the messages that each turn has sent or read, by the turn's first step."""
    by_turn = defaultdict(set)
    for message in messages:
        decoded = message.decoded
        passwords = set(decoded.passwords)
        if CLIENT in (message.source, message.target):
            passwords.update(passwords_in(decoded.stream[decoded.start : decoded.end]))
            passwords.update(passwords_in(b"".join(decoded.values_of("chunk"))))  # an HTTP body may be cut anywhere
        for chunk in message.sent + message.received:
            by_turn[chunk.step.turn[0]].update(passwords)
    return by_turn
