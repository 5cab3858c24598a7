r"""From RE2, the dialect of Kafka's patterns, to Python's.  The same text can mean different things in the two.

                   in RE2                        in Python
    a{,2}          these five characters         up to two times a
    [[:alpha:]]    a letter                      one of [:alph and then ]
    \x{31}, \pN    the digit 1, any digit        errors
    \Z             an error                      the end

So each piece is translated, and a piece that this file does not know is refused.  The result is for names of printable ASCII,
as those of topics are.  So a class is a small set of characters, and only the flag `i` changes what matches.

Sources: RE2's doc/syntax.txt; RE2/J 1.8, asked for random patterns.
"""

import re
import sys
from unicodedata import category

from serving.regex.patterns import POSIX_CLASSES
from serving.regex.position_sets import NotUnderstood

REPEATS_MAX = 1000
ALPHABET = "".join(map(chr, range(0x20, 0x7F)))

POSIX = POSIX_CLASSES | {"ascii": " -~", "blank": " ", "cntrl": "^ -~", "graph": "!-~", "print": " -~"}
SCRIPTS = {"Any": " -~", "Latin": "A-Za-z", "Common": "^A-Za-z"}
CATEGORIES = "C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs"
CLASSES = {
    "perl": {name: re.findall(rf"\{name.lower()}", ALPHABET) for name in "dDsSwW"},
    "posix": {name: re.findall(f"[{members}]", ALPHABET) for name, members in POSIX.items()},
    "unicode": {name: re.findall(f"[{members}]", ALPHABET) for name, members in SCRIPTS.items()}
    | {name: [each for each in ALPHABET if category(each).startswith(name)] for name in CATEGORIES.split()},
}
r"""Notation -> name of a class -> its characters, before any negation.  The notations look like \d, [:alpha:] and \pL."""
CONTROLS = dict(zip("afnrtv", "\a\f\n\r\t\v", strict=True))

NUMBER = r"(?:0|[1-9][0-9]*)"
# One character, written as \x41, as \x{41}, in octal as \101, as an escape such as \n or \*, or as itself.
CHARACTER = r"(?:\\x[0-9a-fA-F]{2}|\\x\{[0-9a-fA-F]+\}|\\[0-7]{2,3}|\\[0afnrtv\W_]|[^\\])"
NAMED_CLASS = r"\\(?P<perl>[dDsSwW])|\\[pP](?P<unicode>\w|\{\^?\w+\})"

# One piece of a pattern.  The name of the group that matches is the kind of the piece:
#     lookaround   (?=  (?<!       same     )  |  *       opening   [  [^
#     flags        (?i)  (?-i:     anchor   ^  \b         quoted    \Qa.b\E
#     group        (  (?P<name>    repeat   {2,5}         low       a single character
PIECE = re.compile(
    rf"""(?P<lookaround>\(\?<?[=!])
       | \(\?(?P<flags>[imsU]*(?:-[imsU]+)?)[:)]
       | (?P<group>\((?:\?P?<\w+>)?)
       | (?P<same>[)|*+?.])
       | (?P<anchor>\\[AbBz] | [$^])
       | (?P<repeat>\{{{NUMBER}(?:,{NUMBER}?)?\}})
       | (?P<opening>\[\^?)
       | \\Q(?P<quoted>.*?)(?:\\E|\Z)
       | {NAMED_CLASS} | (?P<low>{CHARACTER})""",
    re.VERBOSE | re.DOTALL,
)
# One item between [ and ]: a named class, a character `low`, or a range from `low` to `high`.
IN_A_CLASS = re.compile(rf"\[:(?P<posix>.*?):\]|{NAMED_CLASS}|(?P<low>{CHARACTER})(?:-(?!\])(?P<high>{CHARACTER}|\\))?")


def translated(pattern: str) -> str:
    """Return Python's pattern for one of RE2.  Raises NotUnderstood, or another ValueError with the reason."""
    pieces = []
    at = 0
    ignores_case = [False]  # for the whole pattern, and for each group that is open

    while at < len(pattern):
        if (found := PIECE.match(pattern, at)) is None:
            raise NotUnderstood(pattern[at:])
        piece = found[0]
        at = found.end()

        # A piece for which no case applies means the same in Python.
        match found.lastgroup:
            case "lookaround":
                raise ValueError("RE2, the dialect of Kafka's brokers, cannot look ahead or behind")
            case "flags" | "group":
                if piece.endswith(")"):  # such as (?i), which changes the flags of the group around it
                    piece = ""
                else:
                    piece = "("
                    ignores_case.append(ignores_case[-1])
                turned_on, _, turned_off = (found["flags"] or "").partition("-")
                if "i" in turned_off:
                    ignores_case[-1] = False
                elif "i" in turned_on:
                    ignores_case[-1] = True
            case "same" if piece == ")" and len(ignores_case) > 1:
                ignores_case.pop()
            case "anchor":
                piece = "($)" if piece == r"\z" else f"({piece})"  # Python repeats an anchor only in a group
            case "repeat":
                counts = [int(number) for number in re.findall(r"\d+", piece)]
                if max(counts) > REPEATS_MAX:
                    raise ValueError(f"RE2 repeats at most {REPEATS_MAX} times")
            case "opening":
                members, at = _class(pattern, at, ignores_case[-1])
                if piece == "[^":
                    members = set(ALPHABET) - members
                piece = _one_of(members)
            case "quoted":
                variants = [_case_variants(character, ignores_case[-1]) for character in found["quoted"]]
                piece = "".join(map(_one_of, variants))
            case "unicode" | "low":
                piece = _one_of(_members(found, ignores_case[-1]))
        pieces.append(piece)
    return "".join(pieces)


def _class(pattern: str, at: int, ignores_case: bool) -> tuple[set[str], int]:
    """Return the members of the class that begin at `at`, and the position behind it.  The first member may be a `]`."""
    members = set()
    start = at
    while at == start or not pattern.startswith("]", at):
        if at == len(pattern):
            raise ValueError("a [ is not closed")
        found = IN_A_CLASS.match(pattern, at)
        if found is None or found["high"] == "\\":  # a range may not end in an unknown escape, as in a-\d
            raise NotUnderstood(pattern[at:])
        members |= _members(found, ignores_case)
        at = found.end()
    return members, at + 1


def _members(found: re.Match[str], ignores_case: bool) -> set[str]:
    """Return what a character, a range or a named class matches."""
    kind = str(found.lastgroup)
    text = found[0]
    if kind not in CLASSES:
        low = _code(found["low"])
        high = _code(found[kind])  # the last group is "high" in a range, and "low" again for a single character
        if not low <= high <= sys.maxunicode:
            raise ValueError(f"{text:.20} is no character or range")
        ascii_codes = range(low, min(high + 1, 0x7F))
        return _case_variants("".join(map(chr, ascii_codes)), ignores_case)

    name = found[kind]
    characters = CLASSES[kind].get(name.strip("{^}"))
    if characters is None:
        raise NotUnderstood(text)
    members = _case_variants("".join(characters), ignores_case)
    has_capital = text.startswith((r"\D", r"\S", r"\W", r"\P"))
    has_caret = "^" in name
    is_negated = has_capital != has_caret  # \P{^L} is negated twice
    return set(ALPHABET) - members if is_negated else members


def _code(character: str) -> int:
    """Return the code point of a character or of its escape."""
    escaped = character[1:]
    if escaped.startswith("x"):
        return int(escaped.strip("x{}"), 16)
    if escaped.isdigit():
        return int(escaped, 8)
    return ord(CONTROLS.get(escaped, character[-1]))


def _case_variants(characters: str, ignores_case: bool) -> set[str]:
    if ignores_case and characters.isascii():
        return set(characters + characters.swapcase())
    return set(characters)


def _one_of(members: set[str]) -> str:
    """Return Python's class for `members`.  It has ranges, since `re` compiles long classes slowly."""
    codes = {ord(member) for member in members if member.isascii()}
    if not codes:
        codes = {0}  # a class cannot be empty, and no name has a NUL
    if len(codes) == 1:
        return rf"\x{codes.pop():02x}"
    lows = sorted(code for code in codes if code - 1 not in codes)
    highs = sorted(code for code in codes if code + 1 not in codes)
    ranges = "".join(rf"\x{low:02x}-\x{high:02x}" for low, high in zip(lows, highs, strict=True))
    return f"[{ranges}]"
