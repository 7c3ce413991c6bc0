"""Decides what a try means for its target as a whole: its failures in a row, its backoff, and whether it is turned off.

- Requests that were in progress together count as one failure.
- A target backs off when it asks for that, or when two different deliveries fail without a success between them. It
  then gets one delivery at a time, the probe, after waits that double. The probe's success ends the backoff.
- A delivery that fails again after the target has accepted another one does not count: the fault is the event's.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from http import HTTPStatus
from random import Random
from typing import Final
from uuid import UUID

from rota.queue.retry import Exponential
from rota.webhooks.responses import Response

WAIT_SHARES: Final = (1 / 30, 60)
"""A target's first and longest wait, as multiples of `webhook_retry_base_s`. By default a short outage costs a second,
a recovery is noticed within half an hour, and 24 failures take about six hours.
"""


@dataclass(frozen=True, slots=True)
class Standing:
    """A target's recent record. schema/webhooks.sql describes the columns of the same names.

    Attributes:
        off_reason: Why the target must be turned off, if a try has just decided that.
    """

    enabled: bool = True
    failures: int = 0
    failing_since: datetime | None = None
    backoff_until: datetime | None = None
    backoffs: int = 0
    probed_at: datetime | None = None
    counted_at: datetime | None = None
    failed_delivery_id: UUID | None = None
    recovered_at: datetime | None = None
    off_reason: str | None = None


@dataclass(frozen=True, slots=True)
class Tried:
    """One try.

    Attributes:
        delivery_id: Its delivery.
        started_at: When it was claimed.
        response: Its outcome, or None if it was interrupted.
        first_failed_at: When the first failed try of the same job started, if there was one before this.
    """

    delivery_id: UUID
    started_at: datetime
    response: Response | None
    first_failed_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class Rules:
    """The settings `webhook_retry_base_s`, `webhook_disable_after` and `webhook_disable_after_s`."""

    retry_base_s: float
    disable_after: int
    disable_after_s: float


def after_try(standing: Standing, tried: Tried, rules: Rules, *, now: datetime, random: Random) -> Standing:
    """Returns a target's standing after one more try."""
    if standing.backoff_until is None:
        is_current = standing.counted_at is None or tried.started_at > standing.counted_at
    elif is_current := tried.started_at == standing.probed_at:
        standing = replace(standing, probed_at=None, backoff_until=now)
    response = tried.response
    if response is None:
        return standing
    if response.error is None:
        # A request that was sent before the backoff began does not show that its cause has passed.
        standing = replace(standing, backoff_until=None, backoffs=0) if is_current else standing
        return replace(standing, failures=0, failing_since=None, failed_delivery_id=None, recovered_at=now)
    is_gone = response.status == HTTPStatus.GONE
    if not (response.asks_to_wait or is_gone) and _is_fault_of_event(standing, tried):
        return standing
    if is_current:
        standing = replace(
            standing,
            failures=standing.failures + 1,
            failing_since=standing.failing_since or now,
            counted_at=now,
            failed_delivery_id=standing.failed_delivery_id or tried.delivery_id,
        )
    # Without failures, a success or an operator has reset the target since this request was sent.
    if not standing.enabled or not (standing.failures or response.asks_to_wait):
        return standing
    if is_gone:
        return _turned_off(standing, "The target answered 410 Gone")
    if _has_failed_too_long(standing, rules, now):
        return _turned_off(standing, f"{standing.failures} failures in a row; the last: {response.error}")
    if not (response.asks_to_wait or standing.backoff_until or standing.failed_delivery_id != tried.delivery_id):
        return standing
    wait_s = response.retry_after_s
    if is_current or standing.backoff_until is None:
        standing = replace(standing, backoffs=standing.backoffs + 1)
        first_s, cap_s = (rules.retry_base_s * share for share in WAIT_SHARES)
        wait_s = max(wait_s, Exponential(first_s, cap_s).wait_s(standing.backoffs, random=random))
    return replace(standing, backoff_until=max(now + timedelta(seconds=wait_s), standing.backoff_until or now))


def _is_fault_of_event(standing: Standing, tried: Tried) -> bool:
    if standing.backoff_until is not None or tried.first_failed_at is None or standing.recovered_at is None:
        return False
    return tried.first_failed_at < standing.recovered_at


def _has_failed_too_long(standing: Standing, rules: Rules, now: datetime) -> bool:
    failing_s = (now - (standing.failing_since or now)).total_seconds()
    return 0 < rules.disable_after <= standing.failures and failing_s >= rules.disable_after_s


def _turned_off(standing: Standing, reason: str) -> Standing:
    return replace(standing, enabled=False, off_reason=reason, backoff_until=None, backoffs=0, probed_at=None)
