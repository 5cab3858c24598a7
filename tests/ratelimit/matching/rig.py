"""Counts how often a path is compared with a rule."""

from unittest.mock import patch

from ratelimit.matching.paths import Where


def counting_matches():
    return patch.object(Where, "matches", autospec=True, side_effect=Where.matches)
