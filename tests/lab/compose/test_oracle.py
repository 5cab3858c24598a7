"""We find the same variables, ports and commands as Docker Compose, and refuse the same projects.  See oracle.py."""

import json

import pytest

from lab.compose import ComposeError
from lab.compose.files import ERRORS, environment_of, read_services
from lab.compose.locating import locate
from lab.compose.selecting import enabled_by
from tests.lab.compose.oracle import ANSWERS, CASES


def summary_of(service):
    if service[ERRORS]:
        raise ComposeError(service[ERRORS])
    return {
        "environment": environment_of(service),
        "ports": [list(pair) for pair in service.get("ports", ())],
        "command": list(service.get("command", ())),
    }


def our_answer(case, folder):
    files, variables = locate(folder, case.files, case.env_files, case.outer)
    services = read_services(files, variables)
    profiles = variables.get("COMPOSE_PROFILES", "").replace(",", " ").split()
    return {name: summary_of(services[name]) for name in enabled_by(profiles, services)}


@pytest.mark.parametrize("name", CASES)
def test_a_project_is_read_as_compose_reads_it(name, tmp_path):
    case = CASES[name]
    expected = json.loads(ANSWERS.read_text())[name]
    if expected is None:
        with pytest.raises(ComposeError):
            our_answer(case, case.write(tmp_path))
    else:
        assert our_answer(case, case.write(tmp_path)) == expected
