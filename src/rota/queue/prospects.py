"""What a search of the queue finds for a worker whose jobs wait for runners."""

from collections.abc import Container, Sequence
from dataclasses import dataclass

from rota.model.ids import JobId


@dataclass(frozen=True, slots=True)
class Prospects:
    """The result of one search, for one kind.

    Attributes:
        job_ids: The due jobs for which a runner may be free, in the order in which to try them.
        can_start: Those of them for which an idle runner is known.
        backlog: Those of them that may well get stuck like the waiting jobs, and are not samples. They come last.
        without_runner: The running jobs whose sessions fit no connected runner.
    """

    job_ids: Sequence[JobId]
    can_start: Container[JobId]
    backlog: Container[JobId]
    without_runner: Container[JobId]
