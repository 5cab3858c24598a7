"""The index of paths misses no rule, and spares a request all the others."""

from itertools import product
from unittest.mock import patch

import pytest

from ratelimit.config import pitfalls
from ratelimit.config.rules_file import read_rules
from ratelimit.matching.callers import Request
from ratelimit.matching.paths import Where
from ratelimit.matching.prefix_index import PrefixIndex
from tests.ratelimit.matching.rig import counting_matches

RULE = '[[rules]]\nname = "r{0}"\nwho = "ip"\nlimit = "9 per hour"\npath = "/api/{0}/**"\n'
ROUTE = '[[rules.routes]]\npath = "/api/99/{0}/**"\ncost = 2\n'


@pytest.mark.heavy
def test_the_index_finds_every_pattern_that_matches():
    parts = ["", "/", "a", "*", "**", "{id}", "%61", "%2A", "%2F", "e\u0301", "?", "."]
    wheres = [Where(), Where(["/b", "/a"]), *(Where(["".join(each)]) for each in product(["/", "**"], parts, parts))]
    index = PrefixIndex(where.prefixes() for where in wheres)
    for path in map("".join, product(["", "/", "a", "é", "?", "."], repeat=3)):
        matching = [number for number, where in enumerate(wheres) if where.matches("GET", path)]
        assert [number for number in index.find(path) if number in matching] == matching


def test_neither_reading_nor_a_request_tries_all_rules_and_routes():
    with counting_matches() as matches:
        rules = read_rules("".join(table.format(number) for table in (RULE, ROUTE) for number in range(100)))
        assert matches.call_count < 200
    with counting_matches() as matches:
        assert [ask.cost for ask in rules.asks(Request("GET", "/api/99/99", "203.0.113.9", {})).asks] == [2]
        assert matches.call_count < 5


@pytest.mark.heavy
@pytest.mark.parametrize("path", ["/api/{version}/page#", "/**/*.kind#", "/#/**"])
def test_reading_compares_a_route_with_few_others_and_reads_the_paths_of_its_rule_once(path):
    paths, warnings = [path.replace("#", str(number)) for number in [*range(100), 50]], []
    routes = "".join(f'[[rules.routes]]\npath = "{each}"\ncost = 2\n' for each in paths)
    with counting_matches() as matches, patch.object(pitfalls, "path_of", wraps=pitfalls.path_of) as path_of:
        read_rules(f'[[rules]]\nname = "r"\nlimit = "9 per hour"\npath = {paths}\n{routes}', warn=warnings.append)
    assert [each.split(": ")[1] for each in warnings] == ["rules.r.routes.101"]
    assert matches.call_count + path_of.call_count < 600
