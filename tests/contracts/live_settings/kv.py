from tests.contracts.cases import Exempt

LIVE_SETTINGS = Exempt(
    "it reads its options only at the start; requests look up the properties of their bucket in the cluster's current state"
)
