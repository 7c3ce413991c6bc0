"""Follows the jobs that were offered to one worker, until it has claimed them or passed them on. Pure.

The other idle workers ignore a notification that names this one, so they depend on it for these jobs. The SQL function
`offer_jobs` chooses the names. See docs/adr/0002-claims-and-wake-ups.md.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from math import inf
from typing import Final, Literal

import msgspec

Part = Literal["anyone", "named", "standby", "bystander", "full", "muting"]
"""A worker's part in the hint of a job.

- `anyone`: every worker claims.
- `named`, `standby`, `bystander`: the job is offered to this worker, to this one next, or to others.
- `full`: no worker had a free slot when the job was enqueued.
- `muting`: this worker polls for all.
"""

RELAY_S: Final = 0.025
"""How long a worker may fail to catch up with a kind before it passes the jobs on."""
STANDBY_S: Final = 0.1
"""How long the standby waits before it checks whether the named worker, which may be blocked or dead, has acted."""
RELAY_PAUSE_S: Final = 0.005
"""The least time between two relays. Full workers name each other until their rows show that they are full."""
KEY_CHECK_S: Final = 1.0
"""The least time between two admissions for offers that had no job to claim."""

_decode_offer: Final = msgspec.json.Decoder(tuple[str, list[str], list[str]]).decode


def read_notification(payload: str, *, holder: str, kinds: Collection[str]) -> tuple[str, Part] | None:
    """Returns the kind that a notification announces and this worker's part, or None if it is none of `kinds`."""
    if payload in kinds:
        return payload, "anyone"
    try:
        kind, named, standbys = _decode_offer(payload)
    except msgspec.DecodeError:
        return None
    if kind not in kinds:
        return None
    if holder in named:
        return kind, "named"
    if holder in standbys:
        return kind, "standby"
    return kind, "bystander" if named else "full"


@dataclass(slots=True)
class _Offer:
    relay_at: float = inf
    received_at: float = -inf
    is_named: bool = False


@dataclass(slots=True)
class Offers:
    """The kinds that may have a job for which this worker is responsible."""

    open: dict[str, _Offer] = field(default_factory=dict)
    _keys_checked_at: float = -inf
    _paused_until: float = -inf

    def add(self, kind: str, part: Part, *, now: float) -> None:
        """Records a hint, if it makes this worker responsible."""
        if part in ("named", "standby", "muting"):
            offer = self.open.setdefault(kind, _Offer())
            offer.relay_at = min(offer.relay_at, now + (STANDBY_S if part == "standby" else RELAY_S))
            offer.received_at = now
            offer.is_named |= part == "named"

    def caught_up(self, kind: str, *, sent_at: float) -> None:
        """Records that a claim has left no due job of a kind. It may have missed one that was offered meanwhile."""
        if offer := self.open.get(kind):
            if offer.received_at <= sent_at:
                del self.open[kind]
            else:
                offer.relay_at = max(offer.relay_at, sent_at + RELAY_S)

    def take_overdue(self, is_full: Callable[[str], bool], *, now: float) -> list[str]:
        """Removes and returns the kinds to pass on."""
        for kind, offer in self.open.items():
            if offer.is_named and is_full(kind):
                offer.relay_at = now
        if now < self.next_relay_at():
            return []
        kinds = [kind for kind, offer in self.open.items() if offer.relay_at <= now]
        for kind in kinds:
            del self.open[kind]
        self._paused_until = now + RELAY_PAUSE_S
        return kinds

    def missed(self, now: float) -> bool:
        """Records an empty claim. Returns whether to run an admission, because the offered job may have a key."""
        if now < self._keys_checked_at + KEY_CHECK_S or not any(one.is_named for one in self.open.values()):
            return False
        self._keys_checked_at = now
        return True

    def next_relay_at(self) -> float:
        """Returns when the next kind is overdue."""
        return max(self._paused_until, min([one.relay_at for one in self.open.values()], default=inf))
