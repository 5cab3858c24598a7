"""`python -m minirabbit` is `mini rabbit start`."""

import sys

from mini_infra.__main__ import main

if __name__ == "__main__":
    main(["rabbit", "start", *sys.argv[1:]])
