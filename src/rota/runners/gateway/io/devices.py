"""The queries for devices, pairing codes, nonces, pool secrets and the audit trail. Each method runs one .sql file.

Secrets are stored as hashes and public keys as they are. `now` overrides the database's clock in tests.
"""

import secrets
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any
from uuid import uuid4

import msgspec

from rota.errors import DeviceNotFound, PairingError
from rota.formats.hints import ROTA
from rota.runners import pairing
from rota.runners.gateway.io.tables import GatewayTables
lazy from rota.runners.handshake import credential_digest
lazy from rota.runners.records import AuditNote, AuditRow, Device, DisabledOrg

DEVICES_MAX = 1000
"""The most devices in one listing."""
ORGS_MAX = 1000
"""The most disabled organisations in one listing."""
CODE_TRIES = 5
"""How many codes are generated in search of an unused selector."""


class Devices(GatewayTables):
    """Stores which runners may connect."""

    async def new_code(
        self, org_id: str, name: str, *, valid_s: float = pairing.VALID_S, now: datetime | None = None
    ) -> pairing.Code:
        """Creates a one-time code that pairs one device with an organisation. Only its hash is stored.

        Raises:
            PairingError: A name is invalid.
        """
        pairing.check_name("organisation", org_id)
        pairing.check_name("device name", name)
        for _ in range(CODE_TRIES):
            code = pairing.new_code(secrets.choice)
            if await self._fetch("add_code.sql", code.selector, code.hash, org_id, name, valid_s, now):
                return code
        raise PairingError("No free pairing code was found. Try again.", code="try_again")

    async def pair(
        self, code: pairing.Code, public_key: bytes, *, name: str | None = None, now: datetime | None = None
    ) -> Device:
        """Registers a device's public key and consumes the code. Repeating the call returns the same device.

        Raises:
            PairingError: With code `wrong`, `used`, `expired` or `locked`. An unknown code is reported as `wrong`.
        """
        rows = await self._fetch(
            "pair.sql", code.selector, code.hash, str(uuid4()), public_key, name, pairing.ATTEMPTS_MAX, now
        )
        verdict = rows[0]["verdict"] if rows else "wrong"
        if verdict not in ("paired", "again"):
            raise PairingError(pairing.PAIRING_ERRORS[verdict], code=verdict)
        return await self.device(rows[0]["device_id"])

    async def device(self, device_id: str) -> Device:
        """Returns one device. Raises `DeviceNotFound` if it is unknown."""
        found = await self.find([device_id])
        if device_id not in found:
            raise DeviceNotFound(f"There is no device {device_id[:80]}. {ROTA} runner list shows them.")
        return found[device_id]

    async def find(self, device_ids: Iterable[str]) -> dict[str, Device]:
        """Returns the known devices among these ids, for authentication."""
        rows = await self._fetch("find_devices.sql", sorted(set(device_ids)))
        return {row["device_id"]: _device(row) for row in rows}

    async def devices(self, org_id: str | None = None, *, device_id: str | None = None) -> list[Device]:
        """Lists up to 1,000 devices, oldest first."""
        return [_device(row) for row in await self._fetch("devices.sql", org_id, device_id, DEVICES_MAX)]

    async def seen(self, capabilities: Mapping[str, Any], *, now: datetime | None = None) -> None:
        """Records that devices connected. `capabilities` maps each device id to what it reported."""
        ids = sorted(capabilities)
        texts = [msgspec.json.encode(capabilities[device_id]).decode() for device_id in ids]
        await self._fetch("see_devices.sql", ids, texts, now)

    async def rename(
        self, device_id: str, name: str, *, check: Callable[[str], None] = lambda _: None, now: datetime | None = None
    ) -> None:
        """Renames a device. `check` gets the name of the locked device, and may raise an error to keep it.

        Raises:
            DeviceNotFound: The device is unknown.
            PairingError: The name is invalid.
        """
        pairing.check_name("device name", name)
        async with self.database.transaction() as conn:
            for row in await self._fetch("lock_device.sql", device_id, conn=conn):
                check(row["name"])
            self._require_device(await self._fetch("rename_device.sql", device_id, name, now, conn=conn), device_id)

    async def rotate_key(
        self,
        device_id: str,
        public_key: bytes,
        *,
        overlap_s: float = pairing.OVERLAP_S,
        by: bytes | None = None,
        now: datetime | None = None,
    ) -> datetime | None:
        """Registers a device's new key.

        Args:
            device_id: The device.
            public_key: The new key. If it is already the current key, nothing changes.
            overlap_s: How long the previous key stays valid.
            by: The key that signed the request, or None if an operator made it.
            now: Overrides the database's clock in tests.

        Returns:
            When the previous key expires, or None if there is none.

        Raises:
            DeviceNotFound: The device is unknown or revoked, or `by` has been replaced.
        """
        rows = await self._fetch("rotate_key.sql", device_id, public_key, overlap_s, by, now)
        self._require_device(rows, device_id)
        until: datetime | None = rows[0]["previous_until"]
        return until

    async def revoke(self, device_id: str, *, now: datetime | None = None) -> None:
        """Revokes a device permanently; its gateway disconnects it at once. Raises `DeviceNotFound` if it is
        unknown.
        """
        self._require_device(await self._fetch("revoke_device.sql", device_id, now), device_id)

    async def revoked(self, device_ids: Iterable[str]) -> set[str]:
        """Returns those of these devices that are revoked or unknown."""
        return {row["device_id"] for row in await self._fetch("revoked.sql", sorted(device_ids))}

    async def disable_org(self, org_id: str, *, reason: str | None = None, now: datetime | None = None) -> DisabledOrg:
        """Disables an organisation: its devices are disconnected (4403), and no job is created or assigned for it."""
        row = dict((await self._fetch("disable_org.sql", org_id, reason, now))[0])
        del row["notified"]
        return DisabledOrg(**row)

    async def enable_org(self, org_id: str, *, now: datetime | None = None) -> bool:
        """Enables an organisation. Returns False if it was not disabled."""
        return bool(await self._fetch("enable_org.sql", org_id, now))

    async def disabled_orgs(self, org_ids: Iterable[str] | None = None) -> list[DisabledOrg]:
        """Lists up to 1,000 disabled organisations, optionally only among `org_ids`."""
        selected = None if org_ids is None else sorted(org_ids)
        return [DisabledOrg(**dict(row)) for row in await self._fetch("disabled_orgs.sql", selected, ORGS_MAX)]

    async def use_nonces(
        self, nonces: Collection[tuple[str, str]], *, now: datetime | None = None
    ) -> set[tuple[str, str]]:
        """Consumes (device id, nonce) pairs, and returns those that had not been used before."""
        ids, texts = [device_id for device_id, _ in nonces], [nonce for _, nonce in nonces]
        return {(row["device_id"], row["nonce"]) for row in await self._fetch("use_nonces.sql", ids, texts, now)}

    async def new_credential(self, *, overlap_s: float = pairing.OVERLAP_S, now: datetime | None = None) -> str:
        """Creates and returns a pool secret. Only its hash is stored. Earlier secrets expire in `overlap_s` seconds."""
        credential = pairing.new_credential(secrets.token_urlsafe(32))
        await self._fetch("add_credential.sql", credential_digest(credential), overlap_s, now)
        return credential

    async def good_credentials(self, credentials: Collection[str], *, now: datetime | None = None) -> set[str]:
        """Returns those of these strings that are valid pool secrets."""
        hashes = {credential_digest(credential): credential for credential in credentials}
        return {hashes[row["credential_hash"]] for row in await self._fetch("credentials.sql", sorted(hashes), now)}

    async def ended_credentials(self, digests: Iterable[bytes], *, now: datetime | None = None) -> set[bytes]:
        """Returns those of these digests whose pool secret has expired or was removed."""
        rows = await self._fetch("ended_credentials.sql", sorted(digests), now)
        return {row["credential_hash"] for row in rows}

    async def note(self, notes: Sequence[AuditNote], *, now: datetime | None = None) -> list[int]:
        """Appends events to the audit trail, in order, and returns their ids."""
        columns = [[getattr(note, name) for note in notes] for name in AuditNote.__slots__]
        return sorted(row["id"] for row in await self._fetch("note.sql", *columns, now))

    async def audit(self, org_id: str | None, *, below: int | None = None, limit: int = 100) -> list[AuditRow]:
        """Returns a page of the audit trail, newest first. For the next page, pass the last id as `below`."""
        return [AuditRow(**dict(row)) for row in await self._fetch("audit.sql", org_id, below, limit)]

    @staticmethod
    def _require_device(rows: list[Any], device_id: str) -> None:
        if not rows:
            raise DeviceNotFound(f"There is no such device {device_id[:80]}. {ROTA} runner list shows them.")


def _device(row: Mapping[str, Any]) -> Device:
    values = dict(row)
    found = values["capabilities"]
    values["capabilities"] = None if found is None else msgspec.json.decode(found)
    return Device(**values)
