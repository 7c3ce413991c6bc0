"""Authenticates hellos in batches, so that a burst of hellos costs no more statements than a single one.

One query loads all devices and one checks all pool secrets. Then clocks and signatures are verified, and one statement
consumes the nonces of the valid hellos.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from rota.runners.codes import CloseCode
from rota.runners.gateway.core import events
from rota.runners.gateway.io.device_auth import check_device, replay_refusal
from rota.runners.gateway.io.devices import Devices
from rota.runners.gateway.io.store import RunnerStore
from rota.runners.handshake import Refusal
from rota.runners.matching import RunnerKind
from rota.runners.messages import DeviceAuth
from rota.runners.records import Device

SIGNATURES_PER_YIELD: Final = 16
"""After this many signature checks (about 2 ms), yield to the event loop so that heartbeats are not delayed."""

UNKNOWN_CREDENTIAL: Final = Refusal(CloseCode.UNAUTHENTICATED, "the pool's credential is unknown or was replaced")

Answer = events.Verified | events.Refused


class Authenticator:
    """Authenticates the runners that connect to one replica.

    Args:
        devices: The queries for devices and credentials.
        store: Used to notify the other replicas.
        instance: This replica's name.
    """

    def __init__(self, devices: Devices, store: RunnerStore, *, instance: str) -> None:
        self._devices = devices
        self._store = store
        self._instance = instance

    async def check(self, requests: Sequence[events.Authenticate], *, waits: Callable[[int], bool]) -> list[Answer]:
        """Authenticates hellos, and announces the runners that are still connected to the other replicas.

        Args:
            requests: The hellos.
            waits: Returns whether a connection is still open. A runner that gave up waiting and connected elsewhere
                must not lose its newer connection to this one.

        Returns:
            One result per hello, in order.

        Raises:
            DatabaseAway: The database is unavailable.
        """
        answers = await self._identify(requests)
        valid = [answer for answer in answers if isinstance(answer, events.Verified) and waits(answer.connection)]
        if not valid:
            return answers
        # Announce before the jobs are resumed, so that the previous replica gets the two notifications in that order.
        orders = await self._store.announce(
            [(item.identity.runner_id, None) for item in valid], instance=self._instance
        )
        order_of = {item.connection: order for item, order in zip(valid, orders, strict=True)}
        return [
            replace(item, order=order_of[item.connection])
            if isinstance(item, events.Verified) and item.connection in order_of
            else item
            for item in answers
        ]

    async def _identify(self, requests: Sequence[events.Authenticate]) -> list[Answer]:
        ids = {item.hello.auth.device_id for item in requests if isinstance(item.hello.auth, DeviceAuth)}
        secrets = {item.hello.auth.credential for item in requests if not isinstance(item.hello.auth, DeviceAuth)}
        devices = await self._devices.find(ids) if ids else {}
        valid = await self._devices.good_credentials(secrets) if secrets else set()
        answers: list[Answer] = []
        for position, item in enumerate(requests, 1):
            auth = item.hello.auth
            if isinstance(auth, DeviceAuth):
                answers.append(_check_device(item, auth, devices.get(auth.device_id)))
            elif auth.credential in valid:
                identity = events.Identity(f"pool:{auth.worker_name}", RunnerKind.CLOUD_POOL, None)
                answers.append(events.Verified(item.connection, identity))
            else:
                answers.append(_refused(item, UNKNOWN_CREDENTIAL))
            if position % SIGNATURES_PER_YIELD == 0:
                await asyncio.sleep(0)
        return await self._refuse_replays(requests, answers)

    async def _refuse_replays(self, requests: Sequence[events.Authenticate], answers: list[Answer]) -> list[Answer]:
        """Consumes the nonces, and refuses hellos whose nonce was already used on any replica."""
        presented = [
            (item.hello.auth.device_id, item.hello.auth.nonce)
            if isinstance(item.hello.auth, DeviceAuth) and isinstance(answer, events.Verified)
            else None
            for item, answer in zip(requests, answers, strict=True)
        ]
        nonces = {pair for pair in presented if pair is not None}
        fresh = await self._devices.use_nonces(nonces) if nonces else set()
        result: list[Answer] = []
        for item, answer, pair in zip(requests, answers, presented, strict=True):
            if pair is None or pair in fresh:
                fresh.discard(pair or ("", ""))
                result.append(answer)
            else:
                result.append(_refused(item, replay_refusal()))
        return result


def _check_device(requests: events.Authenticate, auth: DeviceAuth, device: Device | None) -> Answer:
    result = check_device(device, auth, host=requests.host)
    if isinstance(result, Refusal):
        return _refused(requests, result)
    identity = events.Identity(result.device.device_id, RunnerKind.DESKTOP, result.device.org_id)
    return events.Verified(requests.connection, identity)


def _refused(requests: events.Authenticate, refusal: Refusal) -> events.Refused:
    return events.Refused(
        requests.connection, refusal.code, refusal.reason, include_server_time=refusal.include_server_time
    )
