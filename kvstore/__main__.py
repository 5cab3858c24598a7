"""`python -m kvstore` is `mini kv start`."""

import sys

from mini_infra.__main__ import main

if __name__ == "__main__":
    main(["kv", "start", *sys.argv[1:]])
