"""`python -m ratelimit` is `mini ratelimit start`."""

import sys

from mini_infra import main

if __name__ == "__main__":
    main(["ratelimit", "start", *sys.argv[1:]])
