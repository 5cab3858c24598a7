"""Unpacks a data folder that a release has stored."""

import subprocess
from pathlib import Path


def unpack(release, name, folder):
    archive = Path(__file__).with_name(f"folders_{release}") / f"{name}.tar.xz"
    subprocess.run(["tar", "--no-same-owner", "-xf", archive, "-C", folder], check=True)
