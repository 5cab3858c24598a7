"""`python -m miniredis` is `mini redis start`."""

import sys

from mini_infra.__main__ import main

if __name__ == "__main__":
    main(["redis", "start", *sys.argv[1:]])
