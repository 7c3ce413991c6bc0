"""Network namespaces connected by links, so that a test can break a link without affecting anything else.

Each link has its own client namespace. Several links may share one server namespace.
"""

import itertools
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Literal

from tests.postgres_servers import unavailable

Side = Literal["client", "server"]
_numbers = itertools.count(1)


@dataclass(frozen=True, slots=True)
class Link:
    """A link between two namespaces.

    Attributes:
        names: The namespace of each side.
        number: The link's index among those of its server.
    """

    names: dict[Side, str]
    number: int = 0

    @property
    def device(self) -> str:
        """The name of the network device on both sides."""
        return f"link{self.number}"

    def address(self, side: Side) -> str:
        """Returns the IP address of one side."""
        return f"10.77.{self.number}.{1 if side == 'client' else 2}"

    def argv(self, side: Side, argv: Sequence[str]) -> list[str]:
        """Returns a command line that runs `argv` on one side."""
        return ["ip", "netns", "exec", self.names[side], *argv]

    def drop(self, *sides: Side) -> None:
        """Silently drops all packets that arrive on these sides."""
        for side in sides:
            self._filter(side, "drop")

    def reset(self, *sides: Side) -> None:
        """Answers all TCP packets that arrive on these sides with a reset."""
        for side in sides:
            self._filter(side, "meta l4proto tcp reject with tcp reset")

    def heal(self) -> None:
        """Undoes `drop` and `reset`."""
        for side in self.names:
            nft = self.argv(side, ["nft"])
            run(*nft, "add", "table", "inet", self.device)  # Deleting a missing table would fail.
            run(*nft, "delete", "table", "inet", self.device)

    def _filter(self, side: Side, rule: str) -> None:
        nft = self.argv(side, ["nft"])
        run(*nft, "add", "table", "inet", self.device)
        run(*nft, "add", "chain", "inet", self.device, "input", "{ type filter hook input priority 0; }")
        run(*nft, "add", "rule", "inet", self.device, "input", "iifname", self.device, *rule.split())


@contextmanager
def link() -> Iterator[Link]:
    """Creates two namespaces with one link between them. See `links`."""
    with links(1) as (made,):
        yield made


@contextmanager
def links(count: int) -> Iterator[list[Link]]:
    """Creates a server namespace and `count` client namespaces linked to it, for the duration of the block.

    Without the required privileges or programs, the test is skipped, unless ROTA_DEV_REQUIRE includes `netns`.
    """
    for program in ("ip", "nft"):
        if shutil.which(program) is None:
            unavailable("netns", f"{program} is not installed")
    suffix = f"{os.getpid()}x{next(_numbers)}"
    server = f"rotas{suffix}"
    clients = [f"rotac{suffix}x{number}" for number in range(count)]
    made = []
    try:
        for name in (server, *clients):
            done = subprocess.run(["ip", "netns", "add", name], capture_output=True, text=True, check=False)
            if done.returncode:
                unavailable("netns", f"network namespaces cannot be made here: {done.stderr.strip()}")
            made.append(name)
            run("ip", "-n", name, "link", "set", "lo", "up")
        found = [Link({"client": client, "server": server}, number) for number, client in enumerate(clients)]
        for each in found:
            _connect(each)
        yield found
    finally:
        for name in made:
            subprocess.run(["ip", "netns", "delete", name], check=False)


def _connect(link: Link) -> None:
    """Creates and configures the link's veth pair."""
    client, server, device = link.names["client"], link.names["server"], link.device
    run("ip", "link", "add", device, "netns", client, "type", "veth", "peer", "name", device, "netns", server)
    for side, name in link.names.items():
        run("ip", "-n", name, "addr", "add", f"{link.address(side)}/24", "dev", device)
        run("ip", "-n", name, "link", "set", device, "up")


def run(*argv: str) -> None:
    """Runs a command that must succeed."""
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(argv)}: {done.stderr}"
