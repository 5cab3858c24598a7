"""The initial SCRAM users.  They are written with the first entry of the metadata log, so that brokers can log in.

    mini.add.scram=SCRAM-SHA-256=[name=ann,password=secret] SCRAM-SHA-512=[name=bob,password="a,b",iterations=8192]

Apache Kafka takes the same text in `kafka-storage format --add-scram`.  minikafka formats its folders by itself, so the
text is a setting here.  `salt` and `saltedpassword`, both in base64, keep the password itself out of the file.

Source: KIP-900; Kafka `ScramParser`.  Next: users.py changes users later.
"""

import logging
import re
from base64 import b64decode
from collections.abc import Container
from random import Random

from minikafka.security.scram import ITERATIONS, SCRAMS, Credential

logger = logging.getLogger("minikafka.security")

USER = re.compile(r"""[\s,']*+([A-Z0-9-]++)=\[((?:"[^"]*+"|[^"\]])*)\][\s,']*+""")
"""One user.  The groups are the mechanism, and the text in the brackets."""
FIELD = re.compile(r'\s*+(name|password|salt|saltedpassword|iterations)=(?:"([^"]*+)"|([^",]*+))(?:,|\Z)')
"""One field in the brackets.  The groups are its name, its value in quotes, and its value without quotes."""
EXPECTED = f"expected MECHANISM=[name=NAME,password=PASSWORD] for each user, with {' or '.join(SCRAMS)}"


def pieces(pattern: re.Pattern[str], text: str) -> list[tuple[str, ...]]:
    """Return the groups of each match of `pattern`.  Raises ValueError unless `text` consists of such matches."""
    found = []
    position = 0
    while position < len(text):
        if (match := pattern.match(text, position)) is None:
            raise ValueError(EXPECTED)
        found.append(match.groups(""))
        position = match.end()
    return found


def parse_initial_users(text: str, random: Random) -> list[Credential]:
    """Return the credentials that a value of mini.add.scram describes.  Raises ValueError, which shows no secret."""
    credentials = []
    for mechanism, inside in pieces(USER, text):
        fields = {name: quoted or bare for name, quoted, bare in pieces(FIELD, inside)}
        has_secret = fields.get("password") or (fields.get("saltedpassword") and fields.get("salt"))
        if mechanism not in SCRAMS or not fields.get("name") or not has_secret:
            raise ValueError(EXPECTED)
        count = fields.get("iterations", str(ITERATIONS.start))
        if not count.isdecimal() or int(count) not in ITERATIONS:
            raise ValueError(f"iterations must be from {ITERATIONS[0]} to {ITERATIONS[-1]}")
        iterations = int(count)

        scram = SCRAMS[mechanism]
        salt = b64decode(fields.get("salt", ""), validate=True) or random.randbytes(16)
        salted = b64decode(fields.get("saltedpassword", ""), validate=True)
        salted = salted or scram.salted(fields["password"], salt, iterations)
        credentials.append(scram.credential(fields["name"], salted, salt, iterations))
    return credentials


def warn_of_missing_users(text: str, existing: Container[tuple[str, int]]) -> None:
    """Log the users of mini.add.scram that a cluster does not have, because it was bootstrapped without them."""
    users = parse_initial_users(text, Random(0))  # the salts are not used
    missing = {user.name for user in users if (user.name, user.mechanism) not in existing}
    if missing:
        names = ", ".join(sorted(missing))
        logger.warning("mini.add.scram counts only for a new cluster.  Make these users with kafka-configs: %s", names)
