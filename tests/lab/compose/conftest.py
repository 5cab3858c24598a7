from textwrap import dedent

import pytest

from lab.compose import ComposeError, read_compose


@pytest.fixture
def translate(tmp_path, monkeypatch):
    """Return a function that writes a compose.yaml with these services and some other files, and translates it."""
    for name in ("COMPOSE_FILE", "COMPOSE_PROFILES"):
        monkeypatch.delenv(name, raising=False)

    def translate(services, others=(), **options):
        for name, text in {"compose.yaml": f"services:\n{services}", **dict(others)}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(dedent(text))
        return read_compose(tmp_path, **options)

    return translate


@pytest.fixture
def refusal(translate):
    """Return a function like `translate` that returns the text of the error."""

    def refusal(*arguments, **options):
        with pytest.raises(ComposeError) as error:
            translate(*arguments, **options)
        return str(error.value)

    return refusal
