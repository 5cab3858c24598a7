"""The limiter service as a child process of `mini up`."""

from importlib import resources
from pathlib import Path

from tooling.processes.child import our_program
from tooling.processes.lb import http_status
from tooling.processes.whole_files import has_text, write_whole

PATIENT = "\n[server]\nstore_timeout_ms = 500  # all servers share this machine, so Redis may answer late\n"


def ratelimit_command(
    port: int, directory: Path, redis_port: int, redis_url: str = "redis://{}", rules: Path | None = None
) -> list[str]:
    """Return the command of the limiter, which counts in miniredis.

    Without a file of `rules`, it reads rules.toml in its folder.  Example rules are written there if there are none.
    """
    if rules is None:
        rules = directory / "rules.toml"
        is_empty = rules.exists() and not rules.stat().st_size  # a user may want no rules, so that file stays
        if not is_empty and not has_text(rules):
            example = resources.files("ratelimit").joinpath("example.toml").read_text("utf-8")
            write_whole(rules, example + PATIENT)
    options = ("--port", str(port), "--store", redis_url.format(f"127.0.0.1:{redis_port}"))
    return our_program("cli.main", "ratelimit", "start", str(rules), *options)


def ratelimit_answers(port: int, timeout_s: float = 0.5) -> bool:
    """Return whether a limiter shows its rules on that port."""
    return http_status(port, "/rules", timeout_s) == 200
