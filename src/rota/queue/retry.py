"""Retry policies: the backoff between a failed try and the next one. The source of randomness is an argument."""

import inspect
from collections.abc import Iterable
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING, Any, Final, Protocol, SupportsFloat

from rota.formats.durations import Duration, convert_fields, to_seconds
from rota.queue.arguments.validation import is_number
from rota.reflection.introspection import signature_of

WAIT_S_MAX: Final = 100 * 365.25 * 24 * 3600.0
"""The longest backoff: 100 years, as for `enqueue`. The database rejects an infinite one, along with its whole
batch.
"""


class RetryWaits(Protocol):
    """The interface of a retry policy. Any object with this method can be a kind's `retry`."""

    def wait_s(self, tries: int, *, random: Random) -> Duration:
        """Returns how long to wait after try number `tries` has failed. The first try is number 1."""
        ...


@dataclass(frozen=True, slots=True)
class Fixed:
    """A retry policy with a constant backoff. Pass it to `@app.job` as `retry=`.

    Attributes:
        seconds: The delay after each failed try (attempt), from 0 seconds to 100 years.
    """

    seconds: float = 30.0

    if TYPE_CHECKING:

        def __init__(self, seconds: Duration = 30.0) -> None: ...

    def __post_init__(self) -> None:
        convert_fields(self, "seconds")

    def wait_s(self, tries: int, *, random: Random) -> float:
        """Returns `seconds`, whatever the number of tries."""
        return self.seconds

    def _faults(self) -> Iterable[tuple[bool, str]]:
        """Yields each validation condition, with the message to use if it is false."""
        yield is_number(self.seconds, 0, WAIT_S_MAX), f"has retry={self!r}; give seconds from 0 to {WAIT_S_MAX:,.0f}"


@dataclass(frozen=True, slots=True)
class Exponential:
    """A retry policy with exponential backoff and jitter. Pass it to `@app.job` as `retry=`.

    The delay doubles after each failed try (attempt), up to `cap_s`.

    Attributes:
        first_s: The delay after the first failed try, from 0 seconds to 100 years.
        cap_s: The longest delay, including jitter, from 0 seconds to 100 years.
        jitter: The fraction, from 0 to 1, by which each delay is randomly lengthened or shortened.
    """

    first_s: float = 30.0
    cap_s: float = 12 * 3600.0
    jitter: float = 0.1

    if TYPE_CHECKING:

        def __init__(self, first_s: Duration = 30.0, cap_s: Duration = 43_200.0, jitter: float = 0.1) -> None: ...

    def __post_init__(self) -> None:
        convert_fields(self, "first_s", "cap_s")

    def wait_s(self, tries: int, *, random: Random) -> float:
        """Returns the seconds to wait after try number `tries` has failed. The first try is number 1."""
        # The exponent is capped so that the power cannot overflow after many tries.
        wait = min(self.cap_s, self.first_s * 2.0 ** min(max(tries, 1) - 1, 60))
        return min(self.cap_s, wait * (1 + self.jitter * (2 * random.random() - 1)))

    def _faults(self) -> Iterable[tuple[bool, str]]:
        """Yields each validation condition, with the message to use if it is false."""
        waits = is_number(self.first_s, 0, WAIT_S_MAX) and is_number(self.cap_s, 0, WAIT_S_MAX)
        yield waits, f"has retry={self!r}; give first_s and cap_s from 0 to {WAIT_S_MAX:,.0f} seconds"
        yield is_number(self.jitter, 0, 1), f"has retry={self!r}; give a jitter from 0 to 1"


def policy_faults(policy: Any) -> Iterable[tuple[bool, str]]:
    """Yields each validation condition for a kind's `retry`, with the message to use if it is false."""
    if isinstance(policy, Fixed | Exponential):
        yield from policy._faults()
    elif is_number(policy, 0, 999, whole=True):
        advice = f"for that many retries write max_tries={policy + 1}, or for a delay retry=rota.Fixed({policy})"
        yield False, f"has retry={policy}; {advice}"
    method = getattr(policy, "wait_s", None)
    if not callable(method):
        yield False, "has a retry without wait_s; give rota.Fixed or Exponential"
        return
    yield not inspect.iscoroutinefunction(method), "has a retry whose wait_s is async; make it a plain method"
    try:
        signature_of(method).bind(1, random=None)
    except ValueError:
        # A built-in function may have no signature.
        return
    except TypeError:
        if isinstance(policy, type):
            yield False, f"has retry={policy.__name__}, which is a class; give an instance: retry={policy.__name__}()"
        else:
            yield False, "has a retry whose wait_s takes other arguments; write wait_s(self, tries, *, random)"


def wait_after(policy: RetryWaits, tries: int, *, random: Random) -> float:
    """Returns the backoff that a policy computes. The policy's own exceptions propagate.

    Raises:
        TypeError: The policy did not return a number.
    """
    wait_s: object = to_seconds(policy.wait_s(tries, random=random))
    if not isinstance(wait_s, SupportsFloat):
        raise TypeError(f"wait_s returned a {type(wait_s).__name__}, not a number of seconds")
    # An integer such as 2**tries may be too large for a float.
    return wait_s if isinstance(wait_s, int | float) else float(wait_s)
