from tests.contracts.cases import Exempt

LIVE_SETTINGS = Exempt(
    "a reload builds all rules again from the file; tests/ratelimit/config/test_reload.py checks which counts it keeps"
)
