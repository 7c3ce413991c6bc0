"""Detects poison work, which crashes the exec server, and refuses it for a while. Pure: the caller keeps the files.

The server logs the start and end of every command. A command without an end at startup was running when the previous
server crashed. Innocent commands run alongside the culprit, so work is refused only after several crashes in a short
time.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

import msgspec

from rota.slots.messages import Work

CRASHES_MAX: Final = 3
"""Work is refused after it was running during this many crashes."""
FORGET_S: Final = 3600.0
"""The work may run again this long after the last crash."""
SUSPECTS_MAX: Final = 1000
"""How many suspects are remembered. The most recent ones are kept."""

BEGAN: Final = "+"
ENDED: Final = "-"


def subject_of(service: str, work: Work) -> str:
    """Returns the hash that identifies work in the log: of the client's subject, or else of the arguments."""
    identity = msgspec.json.encode([service, work.subject] if work.subject else [service, work.args, work.env])
    return hashlib.sha256(identity).hexdigest()[:32]


def left_running(lines: Iterable[str]) -> set[str]:
    """Returns the subjects that the log shows as started but not ended. Truncated lines are skipped."""
    running: dict[str, int] = {}
    for line in lines:
        sign, _, subject = line.partition(" ")
        if len(subject) != 32:
            continue
        if sign == BEGAN:
            running[subject] = running.get(subject, 0) + 1
        elif sign == ENDED and subject in running:
            running[subject] -= 1
    return {subject for subject, count in running.items() if count > 0}


@dataclass(frozen=True, slots=True)
class Suspect:
    """How many crashes happened while this work was running, and the Unix time of the last one."""

    crashes: int
    last_at: float


def _recent(suspect: Suspect, now: float) -> bool:
    """Returns whether the last crash still counts. A future time, from a wrong clock, expires like a past one."""
    return abs(now - suspect.last_at) < FORGET_S


class PoisonGuard:
    """Counts crashes by subject.

    Args:
        suspects: The suspects saved by the previous exec server.
    """

    def __init__(self, suspects: Mapping[str, Suspect] | None = None) -> None:
        self._suspects = dict(suspects or {})

    def crashed(self, subjects: Iterable[str], now: float) -> None:
        """Records that the exec server crashed while these subjects were running."""
        for subject in sorted(subjects):
            known = self._suspects.get(subject)
            fresh = known is not None and _recent(known, now)
            self._suspects[subject] = Suspect(known.crashes + 1 if known is not None and fresh else 1, now)
        kept = sorted(self._suspects.items(), key=lambda item: -item[1].last_at)[:SUSPECTS_MAX]
        self._suspects = {subject: suspect for subject, suspect in kept if _recent(suspect, now)}

    def refusal(self, subject: str, now: float) -> str | None:
        """Returns why this work is refused, or `None` if it may run."""
        suspect = self._suspects.get(subject)
        if suspect is None or suspect.crashes < CRASHES_MAX or not _recent(suspect, now):
            return None
        wait_min = (FORGET_S - abs(now - suspect.last_at)) / 60
        return (
            f"The exec server crashed {suspect.crashes} times while this work was running, so it is refused for "
            f"another {wait_min:.0f} min. Check its memory and disk use, then remove suspects.json from the state "
            "folder."
        )

    def suspects(self) -> Mapping[str, Suspect]:
        """Returns the state to save across a restart."""
        return dict(self._suspects)
