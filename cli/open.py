"""`mini dashboard` prints the address of the lab's dashboard, and opens it in a browser.

The address has the lab's token.  Other users can see a browser's arguments, so the browser gets a one-time ticket instead.
"""

import os
import sys
import webbrowser
from http.client import HTTPException
from pathlib import Path
from urllib.parse import urljoin
from urllib.request import ProxyHandler, build_opener

import click

from cli.up import data_option
from lab import control
from lab.dashboard.address import address_of
from tooling.terminal import mini

TICKET_TIMEOUT_S = 30


@click.command("dashboard")
@data_option
@click.option("--print", "only_print", is_flag=True, help="Only print the URL.")
def open_page(data: Path, only_print: bool) -> None:
    """Open the lab's dashboard in a browser, and print its URL.  Anyone with that URL can control the lab."""
    if not control.is_held(data):
        raise click.ClickException(control.no_lab(data))
    address = address_of(data)
    if address is None:
        raise click.ClickException(f"the lab in {data} has no dashboard yet; `{mini()} wait` waits for its start")
    if not address:
        raise click.ClickException(f"the lab in {data} has no dashboard, because the disk was full at its start")
    click.echo(address)
    if only_print:
        return
    try:
        control.ask(data, "ps")  # this fails at once if the lab is suspended
        open_in_browser(address_with_ticket(address))
    except (control.NotRunning, OSError, HTTPException) as error:
        raise click.ClickException(f"no browser was opened, because the lab gave no ticket for it: {error}") from None


def address_with_ticket(address: str) -> str:
    """Ask the dashboard at `address` for an address that leads to it once.  Raises OSError, HTTPException."""
    without_proxy = build_opener(ProxyHandler({}))  # a proxy would learn the token
    with without_proxy.open(f"{address}ticket", data=b"", timeout=TICKET_TIMEOUT_S) as response:
        path: str = response.read().decode().strip()
    return urljoin(address, path)


def open_in_browser(address: str) -> None:
    """Open `address` in a browser, or say that there is none."""
    # Without a display, Python would start a text browser, which cannot show the page.
    has_display = sys.platform == "darwin" or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER")))
    if not (has_display and webbrowser.open(address)):
        click.echo("No browser was opened.  Copy the address into one.", err=True)
