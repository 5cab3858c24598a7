"""How much random input the tests try.  `make test` has to end in minutes, and `make test-thorough` may take longer."""

import os

THOROUGH = bool(os.environ.get("THOROUGH"))
