"""Start conditions: the options `queue`, `expires`, `order_key` and `key_limit` of an enqueue.

The SQL function `check_options` checks the same rules. See docs/adr/0025-start-conditions.md.
"""

from dataclasses import KW_ONLY, dataclass
from datetime import UTC, datetime
from typing import Any, Final

from msgspec import Struct

from rota.errors import EnqueueError
from rota.formats.durations import to_seconds
from rota.model.stored_options import KEY
from rota.queue.arguments.validation import DELAY_S_MAX, FIRST, LAST, checked_option, is_number
from rota.queue.limits import FLEET_LIMIT_MAX, RATE_S_MAX, Rate
from rota.queue.payloads.scalars import to_builtin

KEY_RATE_COUNT_MAX: Final = 100_000
"""A key can admit this many jobs at once, and an admission counts those that have not ended."""


@dataclass(frozen=True, slots=True)
class KeyLimit:
    """Limits all jobs with the same key, across tasks and workers. Pass it to an enqueue as `key_limit=`.

    Attributes:
        key: 1 to 500 characters, such as `f"shop:{shop.id}"`.
        concurrency: The job starts only while fewer jobs of the key are running, from 1 to 100,000.
        rate: The job starts only within this rate of at most 100,000 starts. Retries count too.
    """

    key: str
    _: KW_ONLY
    concurrency: int | None = None
    rate: Rate | None = None


class Conditions(Struct, frozen=True, gc=False, omit_defaults=True):
    """The type of the public field `NewJob.conditions`. `values_of` lists its fields like those of the job."""

    queue: str | None = None
    expires_at: datetime | None = None
    expires_s: float | None = None
    order_key: str | None = None
    limit_key: str | None = None
    key_concurrency: int | None = None
    key_rate_count: int | None = None
    key_rate_s: float | None = None


class Served(Struct, frozen=True):
    """The queues of a worker (None: all), and the kinds that it runs only for the jobs that name one of them."""

    queues: tuple[str, ...] | None = None
    guests: tuple[str, ...] | None = None
    ordered: bool = False
    """Whether a queue is served only while those before it are empty. Otherwise they take turns."""


ALL_QUEUES: Final = Served()


def checked_conditions(queue: Any, expires: Any, order_key: Any, key_limit: Any) -> Conditions:
    """Validates the options of an enqueue. Raises `EnqueueError` if one is invalid."""
    expires_at, expires_s = _checked_expiry(expires)
    return Conditions(
        None if queue is None else checked_option("queue", queue),
        expires_at,
        expires_s,
        None if order_key is None else checked_option("order_key", order_key),
        *_checked_limit(key_limit),
    )


def checked_hold(key: Any, for_s: Any) -> tuple[str, float]:
    """Validates the arguments of `App.hold_key`. Raises `EnqueueError` if one is invalid."""
    seconds = to_builtin(to_seconds(for_s))
    if not is_number(seconds, 0, DELAY_S_MAX):
        raise EnqueueError(
            f"Invalid for_s={for_s!r:.100}: use a number of seconds or a timedelta, of up to a hundred years."
        )
    return checked_option("key", key, KEY), float(seconds)


def describe_limit(concurrency: int | None, rate_count: int | None, rate_s: float | None) -> str:
    """Formats the limits of a key: `3 at once and 10 starts in 60 s`."""
    parts = [f"{concurrency:,} at once"] if concurrency else []
    if rate_count:
        starts = "start" if rate_count == 1 else "starts"
        parts.append(f"{rate_count:,} {starts} in {rate_s:g} s")
    return " and ".join(parts)


def _checked_expiry(expires: Any) -> tuple[datetime | None, float | None]:
    if expires is None:
        return None, None
    value = to_builtin(to_seconds(expires))
    if isinstance(value, datetime) and value.tzinfo is not None and FIRST <= value <= LAST:
        return to_builtin(value.astimezone(UTC)), None
    if not is_number(value, 0.001, DELAY_S_MAX):
        raise EnqueueError(
            f"Invalid expires={expires!r}: use a datetime with a time zone, or a duration from a millisecond to "
            "a hundred years."
        )
    return None, float(value)


def _checked_limit(limit: Any) -> tuple[str | None, int | None, int | None, float | None]:
    if limit is None:
        return None, None, None, None
    if not isinstance(limit, KeyLimit) or (limit.concurrency is None and limit.rate is None):
        raise EnqueueError(f"Invalid key_limit={limit!r:.100}: use rota.KeyLimit(key) with a concurrency or a rate.")
    key, concurrency = checked_option("key of key_limit", limit.key, KEY), to_builtin(limit.concurrency)
    if concurrency is not None and not is_number(concurrency, 1, FLEET_LIMIT_MAX, whole=True):
        raise EnqueueError(f"Invalid concurrency={concurrency!r} of key_limit: use 1 to {FLEET_LIMIT_MAX:,}.")
    if (rate := limit.rate) is None:
        return key, concurrency, None, None
    if not (
        isinstance(rate, Rate)
        and is_number(rate.count, 1, KEY_RATE_COUNT_MAX, whole=True)
        and is_number(rate.per_s, 1, RATE_S_MAX)
    ):
        raise EnqueueError(
            f"Invalid rate={rate!r} of key_limit: use rota.Rate(count, per_s) with 1 to {KEY_RATE_COUNT_MAX:,} starts "
            f"in 1 to {RATE_S_MAX:,} seconds."
        )
    return key, concurrency, int(rate.count), float(rate.per_s)
