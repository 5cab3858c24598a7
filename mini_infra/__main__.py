"""`python -m mini_infra` is `mini`."""

from mini_infra import main

if __name__ == "__main__":
    main()
