from tests.contracts.cases import Exempt

LIVE_SETTINGS = Exempt(
    "it reads its file only at the start; its policies change while it runs, and have their own tests in tests/minirabbit"
)
