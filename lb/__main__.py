"""`python -m lb` is `mini lb start`."""

import sys

from mini_infra import main

if __name__ == "__main__":
    main(["lb", "start", *sys.argv[1:]])
