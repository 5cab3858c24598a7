"""Any bytes as one printable word, for MONITOR and the manifest.  `split_bytes` in serving/words.py reads such words."""

_SHORT_ESCAPES = {"\\": r"\\", '"': r"\"", "\n": r"\n", "\r": r"\r", "\t": r"\t", "\a": r"\a", "\b": r"\b"}


def quoted(word: bytes) -> str:
    """Return `word` in double quotes, with unprintable bytes escaped.  Source: `sds.c`, sdscatrepr."""
    return '"' + "".join(ESCAPED[byte] for byte in word) + '"'


def _escaped(character: str) -> str:
    if character in _SHORT_ESCAPES:
        return _SHORT_ESCAPES[character]
    if character.isascii() and character.isprintable():
        return character
    return f"\\x{ord(character):02x}"


ESCAPED = [_escaped(chr(byte)) for byte in range(256)]
