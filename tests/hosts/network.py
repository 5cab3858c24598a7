"""Several hosts on one machine.  Each has its own network stack, processes, name and /etc/hosts, and shares the other files.

    host1 (192.0.2.1) ──┐
    host2 (192.0.2.2) ──┼── a bridge, in a network namespace that has no other interface
    host3 (192.0.2.3) ──┘

All of it is inside one user namespace.  So it needs no root, can change nothing outside, and has no way out.

The first process of the bridge and of each host only reads a pipe from the test.  When that pipe closes, the process exits,
and the kernel kills all other processes of that host.  So nothing is left behind, even if the test is killed.
"""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
COMMAND_TIMEOUT_S = 60
COMMAND_NOT_FOUND = 127  # the exit code of a shell
ENVIRONMENT = {
    "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}:/usr/sbin:/sbin",
    "PYTHONPATH": str(ROOT),
}
"""The only variables on a host.  The user's own, such as `http_proxy`, would not fit there."""
UNSHARE_FOR_BRIDGE = ["unshare", "--user", "--map-root-user", "--net"]
UNSHARE_FOR_HOST = ["unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--mount-proc"]

DEBIANS_HOSTS = """\
127.0.0.1 localhost
127.0.1.1 {name}
::1 localhost ip6-localhost ip6-loopback
"""
HOSTS_FILE_BYTES = 1024


def refusal_reason():
    """Return why this system cannot have such hosts, or "" if it can."""
    if sys.platform != "linux":
        return "only Linux has them"
    script = "ip link add type bridge; ip link add type veth"
    words = [*UNSHARE_FOR_BRIDGE, *UNSHARE_FOR_HOST, "sh", "-ec", script]
    ended = subprocess.run(words, env=ENVIRONMENT, capture_output=True, text=True)
    if ended.returncode == 0:
        return ""
    assert ended.returncode != COMMAND_NOT_FOUND, f"{ended.stderr}`make peers` installs it."
    return ended.stderr.strip() or f"exit code {ended.returncode}"


class Namespaces:
    """New namespaces, and the process that keeps them.  `unshare` is the command that creates them."""

    def __init__(self, unshare):
        self._keeper = subprocess.Popen(
            [*unshare, "sh", "-c", "echo created; exec cat"],
            env=ENVIRONMENT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.pid = self._keeper.pid
        assert self._keeper.stdout.readline() == "created\n"

    def enter(self, *more_options):
        """Return the words that run a command in the user and network namespaces."""
        return ["nsenter", f"--target={self.pid}", "--user", "--preserve-credentials", "--net", *more_options]

    def close(self):
        self._keeper.communicate(timeout=COMMAND_TIMEOUT_S)


class Network:
    """A bridge, and the hosts on it."""

    def __init__(self, folder):
        self.folder = folder
        self.hosts = []
        self.bridge = Namespaces(UNSHARE_FOR_BRIDGE)
        self.configure("ip link add name bridge0 up type bridge")

    def add_host(self, name, number):
        """Return a new host with the address 192.0.2.NUMBER."""
        host = Host(self, name)
        self.hosts.append(host)
        host.power_on(number)
        return host

    def configure(self, script):
        """Run a script beside the bridge."""
        subprocess.run([*self.bridge.enter(), "sh", "-ec", script], env=ENVIRONMENT, check=True)

    def publish_names(self):
        """Give each host the present addresses of the others.  A host that is off keeps its last one."""
        for host in self.hosts:
            text = DEBIANS_HOSTS.format(name=host.name)
            text += "".join(f"{other.address} {other.name}\n" for other in self.hosts if other is not host)
            # The file is mounted, so it cannot be replaced.  It is never truncated either, since a server may be reading it.
            with (host.folder / "hosts").open("r+") as file:
                file.write(text.ljust(HOSTS_FILE_BYTES, "\n"))

    def close(self):
        for host in self.hosts:
            host.kill_processes()
        self.bridge.close()


class Host:
    """One machine.  Its commands run in `folder`, and the output of its servers goes to `log`."""

    def __init__(self, network, name):
        self.network = network
        self.name = name
        self.address = None
        self.folder = network.folder / name
        self.log = self.folder / "log"
        self._namespaces = None
        self._started = []
        self.folder.mkdir()
        self.log.touch()
        (self.folder / "hosts").touch()
        (self.folder / "nsswitch.conf").write_text("hosts: files\n")  # so that no resolver of this machine is asked

    def power_on(self, number):
        """Connect the host to the bridge as 192.0.2.NUMBER.  No server runs yet."""
        self.address = f"192.0.2.{number}"
        self.network.publish_names()
        self._namespaces = Namespaces([*self.network.bridge.enter(), *UNSHARE_FOR_HOST])
        self.network.configure(f"""
            ip link add name {self.name} type veth peer name eth0 netns {self._namespaces.pid}
            ip link set dev {self.name} master bridge0 up
        """)
        self.run(f"""
            hostname {self.name}
            mount --no-mtab --bind hosts /etc/hosts
            mount --no-mtab --bind nsswitch.conf /etc/nsswitch.conf
            ip link set dev lo up
            ip link set dev eth0 up
            ip address add {self.address}/24 dev eth0
        """)

    def power_off(self):
        """Kill all processes after the link is gone, so that no peer hears of it.  Unsynced writes to files survive."""
        self.network.configure(f"ip link delete dev {self.name}")
        self.kill_processes()

    def kill_processes(self):
        if self._namespaces is not None:
            self._namespaces.close()
            self._namespaces = None
        while self._started:
            self._started.pop().wait(COMMAND_TIMEOUT_S)

    def start(self, script):
        """Run a script in the background."""
        words = [*self._enter(), "bash", "-ec", script]
        with self.log.open("a") as log:
            process = subprocess.Popen(words, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self._started.append(process)

    def run(self, script, stdin=""):
        """Run a script, and return its output.  Raises CalledProcessError, with a note of what it has printed."""
        # The timeout works inside the host.  From here it would kill only `nsenter`, and not the script.
        words = [*self._enter(), "timeout", str(COMMAND_TIMEOUT_S), "bash", "-ec", script]
        ended = subprocess.run(words, env=ENVIRONMENT, input=stdin, capture_output=True, text=True)
        if ended.returncode:
            error = subprocess.CalledProcessError(ended.returncode, script)
            error.add_note(ended.stdout + ended.stderr)
            raise error
        return ended.stdout

    def _enter(self):
        """Return the words that run a command on this host, in its folder."""
        pid_namespace = f"/proc/{self._namespaces.pid}/ns/pid_for_children"  # `unshare` itself stays outside of it
        enter = self._namespaces.enter("--mount", "--uts", f"--pid={pid_namespace}")
        return [*enter, "env", f"--chdir={self.folder}"]
