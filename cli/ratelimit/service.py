"""The command line's client of the limiter service, which speaks JSON over HTTP."""

import json
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.request import ProxyHandler, Request, build_opener

import click

DEFAULT_URL = "http://127.0.0.1:8429"

url_option = click.option("--url", default=DEFAULT_URL, show_default=True, help="Where the service is.")


def asked(url: str, path: str, body: Any = None) -> tuple[int, dict[str, Any]]:
    """Send a GET, or a POST if there is a body, and return status and JSON.  Raises click.ClickException."""
    data = None if body is None else json.dumps(body).encode()
    try:
        request = Request(url.rstrip("/") + path, data, {"Content-Type": "application/json"})
        opener = build_opener(ProxyHandler({}))  # ignore the proxies named in the environment
        try:
            with opener.open(request, timeout=5) as answer:
                return answer.status, json.load(answer)
        except HTTPError as refusal:
            return refusal.code, json.load(refusal)
    except (URLError, OSError, ValueError) as error:
        reason = getattr(error, "reason", error)
        raise click.ClickException(f"no limiter answers at {url}: {reason}") from None
