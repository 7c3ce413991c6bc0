"""Pauses that a tenant's own users set. Those users can neither replace nor end a pause that the deployment set.

A tenant's own pause is recognised by the end of `paused_by`. Every other way to pause overwrites that column, so a
pause belongs to the deployment as soon as an operator repeats it, from any version of Rota.
"""

from rota.errors import RotaError
from rota.io.postgres.database import Connection, Database
from rota.queue.io.statements import queue_statements
from rota.queue.pause import Pause, PauseScope


class PausedByDeployment(RotaError):
    """A tenant's user tried to change a pause that the deployment set."""

    def __init__(self) -> None:
        super().__init__("The deployment's operators have paused this tenant, and only they can change that.")


def is_own_pause(pause: Pause, tenant: str) -> bool:
    """Returns whether this is a pause of the tenant that one of its users set."""
    return (pause.scope, pause.name) == (PauseScope.TENANT, tenant) and pause.paused_by.endswith(_mark(tenant))


def require_own(pause: Pause, tenant: str) -> None:
    """Raises `PausedByDeployment` unless the tenant's users may change this pause."""
    if not is_own_pause(pause, tenant):
        raise PausedByDeployment


def author_of(user: str, tenant: str) -> str:
    """Returns the `paused_by` of a tenant's user."""
    return user + _mark(tenant)


async def pause_own(
    database: Database, tenant: str, *, note: str | None, author: str, for_s: float | None, conn: Connection
) -> None:
    """Pauses the tenant for one of its users. Raises `PausedByDeployment` if a program has just paused it."""
    statements = queue_statements(database)
    if not await statements.fetch("pause_own_tenant.sql", tenant, note, author, _mark(tenant), for_s, None, conn=conn):
        raise PausedByDeployment


def _mark(tenant: str) -> str:
    return f" (tenant {tenant})"
