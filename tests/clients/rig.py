"""Reads the tables that Apache Kafka's tools print."""


def table(lines: list[str]) -> list[list[str]]:
    """The cells below the heading that starts with GROUP."""
    start = next(at for at, line in enumerate(lines) if line.startswith("GROUP"))
    return [line.split() for line in lines[start + 1 :]]
