"""Who uses the console, and what that user may see and do."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from rota.errors import SettingsError
lazy from rota.queue.monitor.overview import Viewer


class Role(StrEnum):
    """What a user may do. Each role includes the ones before it."""

    VIEWER = "viewer"
    """Reads pages and changes nothing."""
    OPERATOR = "operator"
    """Also enqueues, retries, cancels, deletes, pauses and resumes jobs, sets limits, and replays webhooks."""
    ADMIN = "admin"
    """Also manages accounts, webhook targets and runners, and reads the audit log."""


_RANKS: Final = {role: rank for rank, role in enumerate(Role)}


@dataclass(frozen=True, slots=True)
class User:
    """An authenticated user of the console or the admin API.

    A user of a tenant sees that tenant's jobs and the jobs without a tenant, and changes only the tenant's own. Of
    the jobs without a tenant, only the runs of schedules in the code show their errors.

    Attributes:
        name: Identifies the user on pages and in the audit log.
        role: `"viewer"`, `"operator"` or `"admin"`.
        tenant: The user's tenant, or None for the whole deployment. It has no default, so that a forgotten argument
            cannot expose all tenants.
        payloads: Whether the user may see payloads, results, progress and logs.
    """

    name: str
    role: Role | str
    tenant: str | None
    payloads: bool = False

    def __post_init__(self) -> None:
        if self.role not in _RANKS:
            raise SettingsError(f"Invalid role {self.role!r}: use viewer, operator or admin.")
        if self.tenant is not None and not (isinstance(self.tenant, str) and self.tenant):
            raise SettingsError(f"Invalid tenant {self.tenant!r}: pass a tenant's name, or None for the deployment.")

    @property
    def viewer(self) -> Viewer:
        """Selects the jobs that this user may see."""
        return Viewer(self.tenant)

    def has_role(self, role: Role | str) -> bool:
        """Returns whether the user has this role or a higher one."""
        return _RANKS[Role(self.role)] >= _RANKS[Role(role)]

    def sees(self, tenant: str | None) -> bool:
        """Returns whether the user may see a job of this tenant."""
        return tenant is None or self.owns(tenant)

    def owns(self, tenant: str | None) -> bool:
        """Returns whether the user may change things of this tenant, given the role for it. None is the deployment."""
        return self.tenant is None or self.tenant == tenant


@dataclass(frozen=True, slots=True)
class Requirement:
    """What a user needs for a page or an operation.

    Attributes:
        role: The lowest sufficient role.
        payloads: The user must have the right to see payloads.
        deployment: The user must belong to the deployment, not to a tenant.
    """

    role: Role = Role.VIEWER
    payloads: bool = False
    deployment: bool = False

    def refusal(self, user: User) -> str | None:
        """Returns why the user does not meet this requirement, or None if the user does."""
        if not user.has_role(self.role):
            return f"This needs the {self.role} role."
        if self.payloads and not user.payloads:
            return "This needs the right to see payloads."
        if self.deployment and user.tenant is not None:
            return "This concerns the whole deployment, so it is not available to the users of a tenant."
        return None
