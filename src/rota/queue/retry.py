"""How long a failed try waits before the next one. Pure: the random source is an argument.

Spec: job queue, "Leases, heartbeats and the stall kill" (a wait of 30 seconds; doubling waits with a cap).
"""

import inspect
from collections.abc import Iterable
from dataclasses import dataclass
from random import Random
from typing import Any, Final, Protocol, SupportsFloat

from rota.queue.validation import is_number

WAIT_S_MAX: Final = 100 * 365.25 * 24 * 3600.0
"""A hundred years, as in `enqueue`. The database takes no wait without an end, and one would hold up its batch."""


class RetryWaits(Protocol):
    """Anything with this method can be a kind's `retry`."""

    def wait_s(self, tries: int, *, random: Random) -> float:
        """Seconds to wait after the try with this number (1 for the first) has failed."""
        ...


@dataclass(frozen=True, slots=True)
class Fixed:
    """The same wait after each failed try: 0 seconds to a hundred years."""

    seconds: float = 30.0

    def wait_s(self, tries: int, *, random: Random) -> float:
        return self.seconds

    def faults(self) -> Iterable[tuple[bool, str]]:
        """What must hold, and what is said where it does not."""
        yield is_number(self.seconds, 0, WAIT_S_MAX), f"has retry={self!r}; give seconds from 0 to {WAIT_S_MAX:,.0f}"


@dataclass(frozen=True, slots=True)
class Exponential:
    """Waits that double from `first_s` to `cap_s`, 0 seconds to a hundred years, each moved by up to `jitter` of itself
    (0 to 1) either way."""

    first_s: float = 30.0
    cap_s: float = 12 * 3600.0
    jitter: float = 0.1

    def wait_s(self, tries: int, *, random: Random) -> float:
        # The exponent is bounded so that the power of a job with a thousand tries is still a number.
        wait = min(self.cap_s, self.first_s * 2.0 ** min(max(tries, 1) - 1, 60))
        return min(self.cap_s, wait * (1 + self.jitter * (2 * random.random() - 1)))

    def faults(self) -> Iterable[tuple[bool, str]]:
        """What must hold, and what is said where it does not."""
        waits = is_number(self.first_s, 0, WAIT_S_MAX) and is_number(self.cap_s, 0, WAIT_S_MAX)
        yield waits, f"has retry={self!r}; give first_s and cap_s from 0 to {WAIT_S_MAX:,.0f} seconds"
        yield is_number(self.jitter, 0, 1), f"has retry={self!r}; give a jitter from 0 to 1"


def policy_faults(policy: Any) -> Iterable[tuple[bool, str]]:
    """The conditions for a kind's `retry`, each with the message for when it does not hold."""
    if isinstance(policy, Fixed | Exponential):
        yield from policy.faults()
    method = getattr(policy, "wait_s", None)
    if not callable(method):
        yield False, "has a retry without wait_s; give rota.Fixed or Exponential"
        return
    yield not inspect.iscoroutinefunction(method), "has a retry whose wait_s is async; make it a plain method"
    try:
        inspect.signature(method).bind(1, random=None)
    except ValueError:
        # A built-in function may have no signature.
        return
    except TypeError:
        if isinstance(policy, type):
            yield False, f"has retry={policy.__name__}, which is a class; give an instance: retry={policy.__name__}()"
        else:
            yield False, "has a retry whose wait_s takes other arguments; write wait_s(self, tries, *, random)"


def wait_after(policy: RetryWaits, tries: int, *, random: Random) -> float:
    """Asks a policy for the seconds to wait.

    Raises: TypeError if it returns no number; anything that the policy raises.
    """
    wait_s: object = policy.wait_s(tries, random=random)
    if not isinstance(wait_s, SupportsFloat):
        raise TypeError(f"wait_s returned a {type(wait_s).__name__}, not a number of seconds")
    # An integer such as 2**tries may be too large for a float.
    return wait_s if isinstance(wait_s, int | float) else float(wait_s)
