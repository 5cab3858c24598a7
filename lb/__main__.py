"""`python -m lb` is `mini lb start`."""

import sys

from mini_infra.__main__ import main

if __name__ == "__main__":
    main(["lb", "start", *sys.argv[1:]])
