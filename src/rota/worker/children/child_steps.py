"""The messages with which a child process reads and writes its job's steps through the worker. Pure."""

from msgspec import Struct

from rota.queue.steps import Dependency, Rejected, Step, StepWrite, StoredSteps, Uncommitted
from rota.steps.idle import Evict, Idle, Resume


class Load(Struct, frozen=True, tag=True):
    """Asks for the job's stored steps."""


class EndedSteps(Struct, frozen=True, tag=True):
    """Asks for the names of the job's steps that have ended."""


class Joined(Struct, frozen=True, tag=True):
    """Asks for the jobs of a join."""

    name: str


class KindBackoff(Struct, frozen=True, tag=True):
    """Asks for the kind's delay after a failed try. Only the worker is sure to have the kind's options."""

    tries: int
    ancestries: tuple[frozenset[str], ...]


class GiveUpKey(Struct, frozen=True, tag=True):
    """Asks the worker to remove the job's queued-scope key."""


class ReplaceNotes(Struct, frozen=True, tag=True):
    """Asks the worker to store the notes of a step or of the payload."""

    name: str | None
    notes: str


class CheckTransactions(Struct, frozen=True, tag=True):
    """Asks the worker to mark the steps whose changes were rolled back, including those that it names."""

    rolled_back: list[str]


class AwaitItems(Struct, frozen=True, tag=True):
    """Asks for a reply once the stream items that were sent before it are stored."""


class CancelReason(Struct, frozen=True, tag=True):
    """Asks why a job that compensates was cancelled, if it was."""

    handles_error: bool = False


class PauseTimeout(Struct, frozen=True, tag=True):
    """Asks the worker to stop its clock of the job's timeout, or to let it continue."""

    paused: bool


Query = (
    PauseTimeout
    | AwaitItems
    | CheckTransactions
    | Load
    | EndedSteps
    | Joined
    | KindBackoff
    | GiveUpKey
    | CancelReason
    | ReplaceNotes
)


class StepRequest(Struct, frozen=True, tag=True):
    """To the worker: a read, a write or the request of an idle run. `number` identifies the reply."""

    number: int
    request: Query | StepWrite | Idle | Resume


class StepReply(Struct, frozen=True, tag=True):
    """To the child: the field that answers the request, or the `error` that it raised.

    A long list arrives in several replies, of which all but the last have `more`.
    """

    number: int
    stored: StoredSteps | None = None
    ended: frozenset[str] | None = None
    step: Step | None = None
    rejected: Rejected | None = None
    jobs: list[Dependency] = []
    backoff_s: float | None = None
    uncommitted: Uncommitted | None = None
    cancel_reason: str | None = None
    evict: Evict | None = None
    error: str | None = None
    more: bool = False
