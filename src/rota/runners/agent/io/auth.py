"""Builds the credentials for a runner's hello: a device's signature or the pool's secret. Neither is ever logged."""

import base64
import os
from collections.abc import Callable
from typing import Final

from rota.runners.agent.io.identity import Identity
from rota.runners.gateway_address import GatewayAddress
from rota.runners.handshake import sign_hello
from rota.runners.messages import DeviceAuth, PoolAuth

NONCE_BYTES: Final = 24
"""The protocol requires at least 16 bytes. 24 bytes need no padding in base64."""

Authenticator = Callable[[float], DeviceAuth | PoolAuth]
"""Returns the credentials for one hello, given the Unix time in seconds."""


def of_device(load_identity: Callable[[], Identity], gateway: GatewayAddress) -> Authenticator:
    """Returns a function that signs a hello for this gateway's host, with a fresh nonce.

    The identity is loaded for each hello, because the key may be rotated while the runner is running.
    """
    return lambda wall: sign(load_identity(), gateway, wall)


def sign(identity: Identity, gateway: GatewayAddress, wall: float, *, next_key: str | None = None) -> DeviceAuth:
    """Returns a device's signed credentials for one request. See `handshake.sign_hello`."""
    return sign_hello(
        private_key=base64.urlsafe_b64decode(identity.private_key),
        device_id=identity.device_id,
        host=gateway.host,
        wall=wall,
        nonce=os.urandom(NONCE_BYTES),
        next_key=next_key,
    )


def of_pool(credential: str, worker_name: str) -> Authenticator:
    """Returns a function that presents the pool's secret."""
    auth = PoolAuth(credential=credential, worker_name=worker_name)
    return lambda _wall: auth
