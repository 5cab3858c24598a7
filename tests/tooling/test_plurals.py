"""A count of one has its words in the singular."""

import pytest

from lab.traffic.catalog import all_experiments
from tooling.plurals import count_of


@pytest.mark.parametrize(
    ("number", "plural", "expected"),
    [
        (0, "keys", "0 keys"),
        (1200, "carts have siblings", "1,200 carts have siblings"),
        (1, "keys", "1 key"),
        (1, "deliveries", "1 delivery"),
        (1, "older ones were examined by earlier checks.", "1 older one was examined by earlier checks."),
    ],
)
def test_the_noun_and_its_verb_agree_with_the_number(number, plural, expected):
    assert count_of(number, plural) == expected


def test_each_unit_of_an_experiment_has_a_singular():
    experiments = all_experiments().values()
    units = {experiment.unit for experiment in experiments} | {
        experiment.also[1] for experiment in experiments if experiment.also
    }
    assert {count_of(1, unit) for unit in units} == {
        "1 acknowledged order is lost",
        "1 acknowledged order is lost silently",
        "1 attempt is refused",
        "1 attempt is refused with NOT_ENOUGH_REPLICAS",
        "1 cart has siblings to merge",
        "1 order is lost without an error",
        "1 order is never processed",
        "1 order is redelivered",
        "1 order is stored more than once",
        "1 request is refused with 503",
        "1 request is retried by lb",
        "1 request passes without being counted",
        "1 user sees an error",
    }
