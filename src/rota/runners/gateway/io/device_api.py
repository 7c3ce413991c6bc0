"""The HTTP routes for devices: pairing with a one-time code, and key rotation.

Like the runners' WebSocket these routes are public, so both are rate-limited. See docs/protocol/runners.md.
"""

import asyncio
import base64
import binascii
from collections.abc import Collection
from typing import Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Route

from rota.errors import DeviceNotFound, PairingError
from rota.io.logs.log import get_logger
from rota.runners import handshake, pairing
from rota.runners.codes import CloseCode
from rota.runners.gateway import api, responses
from rota.runners.gateway.core.rate_limit import RateLimiter, retry_after_seconds
from rota.runners.gateway.io.device_auth import authenticate_device
from rota.runners.gateway.io.devices import Devices
from rota.runners.gateway.io.requests import Refused, endpoint, read_body, to_json
from rota.runners.handshake import Refusal, dialled_host
from rota.runners.messages import DeviceAuth
from rota.runners.pairing import read_code

PAIRS_PER_S: Final = 5.0
"""Pairing attempts per second, across all clients. The limit is low because people type the codes."""
KEY_BYTES: Final = 32
ROTATIONS_PER_S: Final = 50.0
"""Rotation attempts per second. An organisation may rotate all its keys at once, and each costs a signature check."""

log = get_logger("rota.gateway")


class DeviceApi:
    """The device routes of one replica.

    Args:
        devices: The queries for devices.
        names: This gateway's host names. A device's signature covers one of them.
    """

    def __init__(self, devices: Devices, *, names: Collection[str]) -> None:
        self._devices = devices
        self._names = frozenset(names)
        self._pairs = RateLimiter(PAIRS_PER_S)
        self._rotations = RateLimiter(ROTATIONS_PER_S)

    def routes(self) -> list[BaseRoute]:
        """Returns the routes to serve."""
        return [
            Route("/v1/pair", endpoint({"POST": self._pair}), methods=["POST"]),
            Route("/v1/rotate", endpoint({"POST": self._rotate}), methods=["POST"]),
        ]

    async def _pair(self, request: Request) -> Response:
        _admit(self._pairs)
        body = await read_body(request, api.Pair)
        key = raw_key(body.public_key)
        try:
            device = await self._devices.pair(read_code(body.code), key, name=body.name or None)
        except PairingError as error:
            status = 400 if error.code == "invalid_code" else 403
            raise Refused(status, error.code, str(error)) from None
        log.info("device paired", device_id=device.device_id, org_id=device.org_id)
        return to_json(api.Paired(device_id=device.device_id, org_id=device.org_id, name=device.name), 201)

    async def _rotate(self, request: Request) -> Response:
        _admit(self._rotations)
        body = await read_body(request, api.Rotate)
        key = raw_key(body.public_key)
        auth = DeviceAuth(device_id=body.auth.device_id, ts=body.auth.ts, nonce=body.auth.nonce, sig=body.auth.sig)
        host = dialled_host(request.headers.get("host", ""), self._names)
        if host is None:
            raise Refused(421, "another_name", "This gateway has another name: set ROTA_GATEWAY_NAMES.")
        result = handshake.check_proof(auth, "auth") or await authenticate_device(
            self._devices, auth, host=host, next_key=body.public_key
        )
        if isinstance(result, Refusal):
            code = "organisation_disabled" if result.code == CloseCode.FORBIDDEN else "unauthenticated"
            raise Refused(403, code, f"The key was not rotated: {result.reason}.")
        overlap_s = pairing.OVERLAP_S if body.overlap_sec is None else body.overlap_sec
        try:
            until = await self._devices.rotate_key(result.device.device_id, key, overlap_s=overlap_s, by=result.key)
        except DeviceNotFound:
            raise Refused(403, "unauthenticated", "This key was already replaced: sign with the new key.") from None
        log.info("device key rotated", device_id=result.device.device_id, org_id=result.device.org_id)
        return to_json(responses.rotated(result.device.device_id, until), 200)


def raw_key(text: str) -> bytes:
    """Decodes a base64url public key. Raises `Refused` if it is invalid."""
    try:
        raw = base64.b64decode(text.rstrip("=").replace("-", "+").replace("_", "/"), validate=True, padded=False)
    except binascii.Error, ValueError:
        raw = b""
    if len(raw) != KEY_BYTES:
        raise Refused(400, "invalid_key", "publicKey must be the 32 bytes of an Ed25519 key in base64url.")
    return raw


def _admit(limiter: RateLimiter) -> None:
    retry_after_s = limiter.admit(asyncio.get_running_loop().time())
    if retry_after_s is not None:
        refused = Refused(
            429, "rate_limited", f"Too many requests; try again in {retry_after_seconds(retry_after_s)} s."
        )
        refused.answer.headers["retry-after"] = str(retry_after_seconds(retry_after_s))
        raise refused
