"""Unpacks a data folder that a release has stored, and gives it to a cluster."""

import shutil
import subprocess
from pathlib import Path


def unpack(release, name, folder):
    archive = Path(__file__).with_name(f"folders_{release}") / f"{name}.tar.xz"
    subprocess.run(["tar", "--no-same-owner", "-xf", archive, "-C", folder], check=True)


def move_in(data, cluster):
    """Give each node of a cluster the folder of its name in `data`, in place of its empty one."""
    for node in cluster.nodes:
        node.folder.rmdir()
        shutil.move(data / node.name, node.folder)
