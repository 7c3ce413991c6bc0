"""Reads and writes the health of machines. The rule is in `schema/machines.sql`, which gateways call directly."""

import operator
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from rota.io.postgres.database import Database
from rota.queue.fleet.liveness import LIVE_S
from rota.queue.io.statements import queue_statements
from rota.queue.payloads.codec import cut_text
lazy from rota.io.logs.redaction import redacted
lazy from rota.model.machines import FailingMachine


class MachineStore:
    """The statements behind `rota.interfaces.machines.HealthStore`, and the operators' view of all machines.

    Args:
        through: Calls a function with its arguments on the database's event loop, for callers on other loops.
    """

    def __init__(self, database: Database, *, through: Callable[..., Awaitable[list[Any]]] = operator.call) -> None:
        self._fetch = partial(through, queue_statements(database).fetch)

    async def failed(self, service: str, machine: str, work: str, call: str, error: str) -> None:
        """Records a failure on an exec server."""
        await self._fetch("machine_failed.sql", service, machine, work, call, cut_text(redacted(error)), None)

    async def refused(self, service: str, machine: str, work: str, call: str, error: str) -> None:
        """Records that an exec server has refused a call."""
        await self._fetch("machine_refused.sql", service, machine, work, call, cut_text(redacted(error)), None)

    async def succeeded(self, service: str, machine: str, work: str, call: str, tenant: str | None) -> None:
        """Records a success on an exec server."""
        await self._fetch("machine_succeeded.sql", service, machine, work, call, tenant, None)

    async def begin_trial(self, service: str, machine: str) -> bool:
        """Returns whether the caller has the trial of a resting exec server."""
        return bool((await self._fetch("begin_trial.sql", service, machine, None))[0]["taken"])

    async def failures(self, service: str, work: str) -> list[tuple[str, str]]:
        """Returns the exec server and the call of a job's failures."""
        return [tuple(row) for row in await self._fetch("machine_failures.sql", service, work)]

    async def failing(self) -> list[FailingMachine]:
        """Returns the exec servers and runners whose last call has failed."""
        return [FailingMachine(**row) for row in await self._fetch("failing_machines.sql", None)]

    async def resting(self) -> list[FailingMachine]:
        """Returns the machines that rest and have not left their pool. A role without the grant gets none."""
        if not (await self._fetch("may_read_machines.sql"))[0]["allowed"]:
            return []
        return [FailingMachine(**row) for row in await self._fetch("resting_machines.sql", LIVE_S)]

    async def resume(self, machine: str) -> list[str]:
        """Ends the rest of a machine, and returns the services that it rested from."""
        return sorted(row["service"] for row in await self._fetch("resume_machine.sql", cut_text(machine)))
