"""Authenticates a device's signed proof against its row in the database.

The checks run cheapest first: the clock, the device and its organisation, the signature with a currently valid key, and
finally the nonce, which this consumes.
"""

import time
from dataclasses import dataclass

from rota.runners import handshake
from rota.runners.codes import CloseCode
from rota.runners.gateway.core.admission import DISABLED
from rota.runners.gateway.io.devices import Devices
from rota.runners.handshake import Refusal
from rota.runners.messages import DeviceAuth
from rota.runners.records import Device


@dataclass(frozen=True, slots=True)
class AuthenticatedDevice:
    """An authenticated device and the key that it signed with."""

    device: Device
    key: bytes


async def authenticate_device(
    devices: Devices, auth: DeviceAuth, *, host: str, next_key: str | None = None
) -> AuthenticatedDevice | Refusal:
    """Authenticates a proof whose format has been checked, and consumes its nonce.

    Args:
        devices: The queries for devices.
        auth: The proof.
        host: The gateway name that the device connected to.
        next_key: The new key, for a rotation request. If that key is already registered, it may sign the request
            itself.

    Returns:
        The device, or the reason for refusing it.

    Raises:
        DatabaseAway: The database is unavailable.
    """
    found = await devices.find([auth.device_id])
    result = check_device(found.get(auth.device_id), auth, host=host, next_key=next_key)
    if isinstance(result, Refusal) or await devices.use_nonces([(auth.device_id, auth.nonce)]):
        return result
    return replay_refusal()


def check_device(
    device: Device | None, auth: DeviceAuth, *, host: str, next_key: str | None = None
) -> AuthenticatedDevice | Refusal:
    """Runs every check of `authenticate_device` except the nonce, which the caller must consume on success.

    `device` is the device's row, or None if it is unknown.
    """
    refusal = handshake.check_time(auth, wall=time.time())
    if refusal is not None:
        return refusal
    if device is None or device.revoked_at is not None:
        return _refused("this device is unknown or was revoked; pair it again")
    if device.org_disabled:
        return Refusal(CloseCode.FORBIDDEN, DISABLED)
    keys = [device.public_key]
    until = device.previous_until
    if device.previous_key is not None and until is not None and until.timestamp() > time.time():
        keys.append(device.previous_key)
    matching_keys = (key for key in keys if handshake.verify_device(auth, public_key=key, host=host, next_key=next_key))
    key = next(matching_keys, None)
    if key is None:
        return _refused("the signature is not this device's, or is for another host than this gateway's")
    return AuthenticatedDevice(device, key)


def replay_refusal() -> Refusal:
    """Returns the refusal for a valid proof whose nonce was already used."""
    return _refused("this hello was used before")


def _refused(reason: str) -> Refusal:
    return Refusal(CloseCode.UNAUTHENTICATED, reason)
