"""The signals and messages that did not fit the type of their wait or receive, and their part of an explanation."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from rota.formats.durations import duration
from rota.formats.hints import ROTA
from rota.queue.admin.details import StoredJson
from rota.queue.job import JobRow
lazy from rota.queue.monitor.blockers import Blocker, quoted
lazy from rota.queue.monitor.explain import Explanation
lazy from rota.queue.monitor.facts import seconds_ago

REJECTED_EXPLAINED: Final = 5
"""The most rejected values that an explanation lists."""


@dataclass(frozen=True, slots=True)
class RejectedValue:
    """A signal or message that did not fit the type of `step`.

    Attributes:
        type: `signal` or `message`.
        value: None if the viewer may not see it.
    """

    type: str
    name: str
    step: str
    sent_at: datetime
    reason: str
    value: StoredJson | None


@dataclass(frozen=True, slots=True)
class RejectedValues:
    """Some or all rejected values of a job.

    Attributes:
        latest: Newest first.
        kept: How many the job has, including those that are left out.
        deleted: How many older ones have been deleted to stay within the limit.
    """

    latest: Sequence[RejectedValue] = ()
    kept: int = 0
    deleted: int = 0

    @property
    def omissions(self) -> str:
        """Describes the values that are not in `latest`. It is empty if there are none."""
        sentences = []
        if len(self.latest) < self.kept:
            sentences.append(f"These are the latest {len(self.latest):,} of {self.kept:,}.")
        if self.deleted:
            older = "1 older value was" if self.deleted == 1 else f"{self.deleted:,} older values were"
            sentences.append(f"{older} deleted to stay within the limit.")
        return " ".join(sentences)


def with_rejected(explanation: Explanation, job: JobRow, rejected: RejectedValues) -> Explanation:
    """Adds a job's rejected values to its explanation."""
    if not rejected.latest:
        return explanation
    if rejected.kept == 1:
        words = "It keeps 1 value that did not fit the type of its step."
    else:
        words = f"It keeps {rejected.kept:,} values that did not fit the types of their steps."
    details = [line for one in rejected.latest for line in _lines(one, job)]
    if rejected.omissions:
        details.append(rejected.omissions)
    command = f"To print the whole values: {ROTA} jobs show {job.id} --all --json"
    return replace(explanation, gates=[*explanation.gates, Blocker("rejected", words, details, opens=command)])


def _lines(one: RejectedValue, job: JobRow) -> tuple[str, str]:
    sent = f"{one.type.capitalize()} {one.name}, sent {duration(seconds_ago(job, one.sent_at))} ago"
    if one.value is not None:
        sent += f": {one.value.text}{'' if one.value.complete else '…'}"
    return sent, f"  Rejected by step {one.step}: {quoted(one.reason)}"
