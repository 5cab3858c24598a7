"""math.random of a script: a 48-bit linear congruential generator, the same sequence on every machine.

Redis has its own generator so that `math.randomseed(n)` gives the same numbers everywhere.  The sequence continues from
script to script.  Here its first state comes from the server's random generator, so that no two servers give the same
tokens.  Source: Redis `rand.c` (pysam's drand48).
"""

MULTIPLIER = 0x5DEECE66D
INCREMENT = 0xB
MASK = (1 << 48) - 1
INT32_MAX = 2**31 - 1
SEED_LOW_BITS = 0x330E  # a seed sets the upper 32 bits of the state, and these are the lower 16


class Random48:
    """The generator that all scripts of a server share.  `state` is any number of 48 bits, by default that of seed 0."""

    def __init__(self, state: int = SEED_LOW_BITS) -> None:
        self.state = state

    def seed(self, value: int) -> None:
        """Start a new sequence.  Equal seeds lead to equal numbers."""
        self.state = ((value & 0xFFFFFFFF) << 16) | SEED_LOW_BITS

    def fraction(self) -> float:
        """Return the next number in [0, 1)."""
        self.state = (self.state * MULTIPLIER + INCREMENT) & MASK
        upper_31_bits = self.state >> 17
        return (upper_31_bits % INT32_MAX) / INT32_MAX  # the remainder keeps the result below 1
