"""Several hosts on one network: a namespace for each, and one more for the bridge that connects them.

The bridge drops the packets, so a host gets no error from its own kernel, as with a real fault.
"""

import ctypes
import http.client
import itertools
import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

from tests.faults.namespaces import run
from tests.faults.processes import until
from tests.postgres_servers import unavailable

SUBNET = "10.78.0.0/24"
BRIDGE = "bridge"
CLONE_NEWNET = 0x40000000  # linux/sched.h
_numbers = itertools.count(1)


@dataclass(frozen=True, slots=True)
class Network:
    """The hosts. Each one's port on the bridge has the host's name."""

    prefix: str
    hosts: Sequence[str]

    def address(self, host):
        """Returns a host's IP address."""
        return f"10.78.0.{self.hosts.index(host) + 1}"

    def argv(self, host, argv):
        """Returns a command line that runs `argv` on a host."""
        return ["ip", "netns", "exec", self.prefix + host, *map(str, argv)]

    def cut(self, one, other):
        """Drops all packets between two hosts."""
        self._drop(f'iifname "{one}" oifname "{other}"', f'iifname "{other}" oifname "{one}"')

    def isolate(self, host):
        """Drops all packets from and to a host."""
        self._drop(f'iifname "{host}"', f'oifname "{host}"')

    def heal(self):
        """Undoes `cut` and `isolate`."""
        self.nft("flush chain bridge test faults")

    def count(self, name, hosts):
        """Starts to count the TCP packets among these hosts."""
        ports = "{" + ", ".join(f'"{host}"' for host in hosts) + "}"
        self.nft(
            f"add counter bridge test {name}",
            f"add rule bridge test counters iifname {ports} oifname {ports} ip protocol tcp counter name {name}",
        )

    def counted(self, name):
        """Returns the number of packets since `count`."""
        listed = subprocess.check_output(self.argv(BRIDGE, ["nft", "-j", "list", "counter", "bridge", "test", name]))
        return json.loads(listed)["nftables"][-1]["counter"]["packets"]

    def status(self, host, port, path, *, client):
        """Sends a GET request from the host `client`. Returns the status, or None if there is no response."""

        def request():
            connection = http.client.HTTPConnection(self.address(host), port, timeout=5)
            try:
                connection.request("GET", path)
                return connection.getresponse().status
            except OSError, http.client.HTTPException:
                return None
            finally:
                connection.close()

        return self.call(client, request)

    def call(self, host, function):
        """Calls a function on a host, in a thread that enters the host's namespace and ends with the call."""

        def enter_and_call():
            with open(f"/run/netns/{self.prefix}{host}") as namespace:
                assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0
            return function()

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(enter_and_call).result()

    def nft(self, *commands):
        """Changes the bridge's rules, all at once."""
        run(*self.argv(BRIDGE, ["nft", "; ".join(commands)]))

    def _drop(self, *matches):
        # ARP still passes. Otherwise a sender would soon get "No route to host", which is easier to handle.
        self.nft(*(f"add rule bridge test faults {match} ether type ip drop" for match in matches))


@contextmanager
def network(*hosts: str) -> Iterator[Network]:
    """Creates the hosts. At the end of the block they are removed, and all processes on them are killed.

    Without the required privileges or programs, the test is skipped, unless ROTA_DEV_REQUIRE includes `netns`.
    """
    for program in ("ip", "nft"):
        if shutil.which(program) is None:
            unavailable("netns", f"{program} is not installed")
    made = Network(f"rota{os.getpid()}x{next(_numbers)}-", hosts)
    bridge = made.prefix + BRIDGE
    with ExitStack() as stack:
        for host in (BRIDGE, *hosts):
            stack.enter_context(_namespace(made.prefix + host))
        run("ip", "-n", bridge, "link", "add", "switch", "up", "type", "bridge")
        made.nft(
            "add table bridge test",
            "add chain bridge test faults { type filter hook forward priority 0; }",
            "add chain bridge test counters { type filter hook forward priority 1; }",
        )
        for host in hosts:
            name = made.prefix + host
            run("ip", "-n", bridge, "link", "add", host, "type", "veth", "peer", "name", "eth0", "netns", name)
            run("ip", "-n", bridge, "link", "set", host, "master", "switch", "up")
            run("ip", "-n", name, "addr", "add", f"{made.address(host)}/24", "dev", "eth0")
            run("ip", "-n", name, "link", "set", "eth0", "up")
            run("ip", "-n", name, "link", "set", "lo", "up")
        yield made


@contextmanager
def _namespace(name):
    done = subprocess.run(["ip", "netns", "add", name], capture_output=True, text=True, check=False)
    if done.returncode:
        unavailable("netns", f"network namespaces cannot be made here: {done.stderr.strip()}")

    def is_empty():
        pids = subprocess.check_output(["ip", "netns", "pids", name]).split()
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        return not pids

    try:
        yield
    finally:
        try:
            until(is_empty, what=f"the processes in {name} end")
        finally:
            run("ip", "netns", "delete", name)
