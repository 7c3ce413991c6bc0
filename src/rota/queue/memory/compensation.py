"""The columns of a job in memory that concern its compensation."""

from msgspec import Struct

from rota.model.ids import JobId


class CompensationRequest(Struct, frozen=True):
    """The cancellation of a job that compensates.

    Attributes:
        epoch: The job's lease epoch at that time.
        children: Its children from before the compensation. A clock that stands still cannot tell them from later ones.
    """

    reason: str
    epoch: int
    children: frozenset[JobId] = frozenset()
