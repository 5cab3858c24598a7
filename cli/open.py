"""`mini dashboard` prints the address of the lab's dashboard, and opens it in a browser."""

import os
import sys
import webbrowser
from pathlib import Path

import click

from cli.up import data_option
from lab.terminal import mini
from lab.up import control
from lab.up.page.address import address_of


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
    if not only_print:
        open_in_browser(address)


def open_in_browser(address: str) -> None:
    """Open `address` in a browser, or say that there is none."""
    # Without a display, Python would start a text browser, which cannot show the page.
    has_display = sys.platform == "darwin" or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER")))
    if not (has_display and webbrowser.open(address)):
        click.echo("No browser was opened.  Copy the address into one.", err=True)
