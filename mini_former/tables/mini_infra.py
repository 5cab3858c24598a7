"""The former names in mini_infra.  __init__.py explains the three tables."""

MOVED: dict[str, str] = {
    "mini_infra.moved": "mini_former.finder",
    "mini_infra.moved_modules": "mini_former.tables",
}

SPLIT: dict[str, tuple[str, ...]] = {}

NAMES: dict[str, dict[str, str]] = {
    "mini_infra.testing.chaos.protocols": {
        "mini_infra.testing.chaos.protocols.frames": "Parser Result TLS_HANDSHAKE Unreadable"
    },
    "mini_infra.testing.embedded": {"mini_infra.our_packages": "NEEDED=NAMES"},
    "mini_infra.testing.launcher": {
        "mini_infra.testing.remote": "OWNER_POLL_S",
        "serving.system": "PR_SET_PDEATHSIG",
    },
    "mini_infra.testing.plugin": {"mini_infra.testing.chaos.chaos": "Chaos"},
}
