"""`python -m ratelimit` is `mini ratelimit start`."""

import sys

from mini_infra.__main__ import main

if __name__ == "__main__":
    main(["ratelimit", "start", *sys.argv[1:]])
