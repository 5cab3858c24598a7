from tests.contracts.cases import Exempt

TWINS = Exempt("a start reads only its configuration; docs/lb.md lists what a restart forgets, and what a Redis keeps")
