"""A gateway's address, and the URLs of its routes."""

from dataclasses import dataclass
from typing import Final

DEFAULT_PORTS: Final = {True: 443, False: 80}
"""By whether the connection uses TLS."""


@dataclass(frozen=True, slots=True)
class GatewayAddress:
    """A gateway's address.

    Attributes:
        host: The host name or IP address, in lower case and without brackets.
        port: The port, from 1 to 65,535.
        tls: Whether the connection uses TLS.
        path: The prefix of the gateway's routes: empty, or such as `/prefix`.
    """

    host: str
    port: int
    tls: bool
    path: str = ""

    @property
    def connect_url(self) -> str:
        """The URL of the WebSocket endpoint."""
        return f"{'wss' if self.tls else 'ws'}://{self._authority}{self.path}/v1/connect"

    @property
    def pair_url(self) -> str:
        """The URL at which a device registers its first key."""
        return f"{'https' if self.tls else 'http'}://{self._authority}{self.path}/v1/pair"

    @property
    def rotate_url(self) -> str:
        """The URL at which a device registers a replacement key."""
        return f"{'https' if self.tls else 'http'}://{self._authority}{self.path}/v1/rotate"

    @property
    def shown(self) -> str:
        """The address for display, in a form that is also valid as a setting."""
        return f"{'wss' if self.tls else 'ws'}://{self._authority}{self.path}"

    @property
    def _authority(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return host if self.port == DEFAULT_PORTS[self.tls] else f"{host}:{self.port}"
