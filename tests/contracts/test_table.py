"""A server that has a row in the table of servers has all that belongs to a server."""

from cli.main import WORDS
from mini_infra import PARTS
from mini_infra.our_packages import NAMES
from mini_infra.testing import plugin
from tests.contracts.cases import Exempt
from tests.contracts.each_server import CONTRACTS, cases_of, declared, each_server


@each_server
def test_a_server_has_a_command_a_fixture_a_scenario_and_a_benchmark(row):
    assert row.name in WORDS
    assert row.fixture.package in NAMES
    assert hasattr(plugin, f"mini_{row.name}")
    assert (PARTS / "chaos" / row.name / "scenario.py").exists()
    assert (PARTS / "bench" / row.name / "rows.py").exists()
    assert (PARTS / "chaos" / row.name / "simulated.py").exists()


@each_server
def test_a_server_has_cases_for_each_contract_or_a_reason_why_not(row):
    missing = [name for name in CONTRACTS if not (cases_of(row, name) or isinstance(declared(row, name), Exempt))]
    assert not missing, f"tests/contracts/servers/{row.name}.py must declare these"
