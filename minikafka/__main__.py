"""`python -m minikafka` is `mini kafka start`."""

import sys

from mini_infra.__main__ import main

if __name__ == "__main__":
    main(["kafka", "start", *sys.argv[1:]])
