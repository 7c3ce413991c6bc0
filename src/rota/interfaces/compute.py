"""The interface through which an application tells Rota where an organisation's sessions may run.

See docs/guide/compute-targets.md.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import TYPE_CHECKING, Literal, get_args

from rota.errors import SettingsError
from rota.formats.durations import Duration, convert_fields

Preference = Literal["pool-only", "prefer-runner", "runner-only"]


@dataclass(frozen=True, slots=True, kw_only=True)
class ComputePolicy:
    """An organisation's preference and entitlements, as returned by the function given to `App.compute_policy`.

    Attributes:
        preference: `pool-only`, `prefer-runner` (its own runners, with the pool as a fallback) or `runner-only`. It
            applies to sessions without an explicit `target`.
        plan_active: Whether it has an active plan. Without one, no session is opened.
        pool_allowed: Whether it may use the pool (`CloudPool`).
        runners_allowed: Whether it may use its own runners (`OrgRunner`).
        credits_available: The credits that it has left, or `None` for no limit.
        fallback_after_s: With `prefer-runner`, how many seconds to wait for an own runner that is online but busy.

    Raises:
        SettingsError: A value is invalid.
    """

    preference: Preference = "pool-only"
    plan_active: bool = True
    pool_allowed: bool = True
    runners_allowed: bool = True
    credits_available: Decimal | int | None = None
    fallback_after_s: float = 30.0

    if TYPE_CHECKING:

        def __init__(  # noqa: PLR0917 - the fields of the class
            self,
            preference: Preference = "pool-only",
            plan_active: bool = True,
            pool_allowed: bool = True,
            runners_allowed: bool = True,
            credits_available: Decimal | int | None = None,
            fallback_after_s: Duration = 30.0,
        ) -> None: ...

    def __post_init__(self) -> None:
        convert_fields(self, "fallback_after_s")
        if self.preference not in get_args(Preference):
            raise self._invalid("preference", "pool-only, prefer-runner or runner-only")
        for name in ("plan_active", "pool_allowed", "runners_allowed"):
            if not isinstance(getattr(self, name), bool):
                raise self._invalid(name, "True or False")
        credits = self.credits_available
        if credits is not None and not (type(credits) in (Decimal, int) and Decimal(credits).is_finite()):
            raise self._invalid("credits_available", "a Decimal, an int, or None for no limit")
        if type(self.fallback_after_s) not in (int, float) or not self.fallback_after_s > 0:
            raise self._invalid("fallback_after_s", "a number of seconds above 0")

    def _invalid(self, name: str, expected: str) -> SettingsError:
        return SettingsError(f"Invalid {name} {getattr(self, name)!r} in a ComputePolicy: use {expected}.")


PolicyFunction = Callable[[str], ComputePolicy | Awaitable[ComputePolicy]]
"""Returns the policy of the tenant with the given name."""
