"""How long a chaos test runs."""

import asyncio
from unittest.mock import patch

import pytest

from chaos.timeline import rounds_of


@pytest.mark.parametrize(
    ("rounds", "seconds", "played"),
    [(None, None, 3), (5, None, 5), (None, 1, 1), (None, 45, 5), (2, 45, 2), (9, 15, 2)],
)
async def test_rounds_of_ten_seconds_end_at_the_first_limit(rounds, seconds, played):
    numbers = []
    with patch.object(asyncio, "get_running_loop") as loop:
        loop().time = lambda: 10 * len(numbers)
        numbers.extend(rounds_of(3, rounds, seconds))
    assert numbers == list(range(played))
