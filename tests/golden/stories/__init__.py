"""The themes: each a module of stories, played in this order, and a golden file of the same name."""

from tests.golden.play import Theme
from tests.golden.stories import (
    cluster,
    configs,
    consumer_protocol,
    fetch,
    groups,
    logins,
    moves,
    offsets,
    pipelined,
    produce,
    topics,
    transactions,
    unusual,
    versions,
)

MODULES = (
    versions,
    produce,
    fetch,
    topics,
    configs,
    groups,
    offsets,
    transactions,
    consumer_protocol,
    pipelined,
    unusual,
    cluster,
    moves,
    logins,
)

THEMES: dict[str, Theme] = {module.theme.name: module.theme for module in MODULES}
