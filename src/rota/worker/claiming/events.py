"""The events that the claim planner handles, and the commands that it returns. Each covers a batch of jobs."""

from collections.abc import Collection, Sequence

from msgspec import Struct

from rota.model.ids import JobId
from rota.queue.claims.kind_groups import KindGroups
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob, ClaimRequest, SharedClaim
from rota.queue.pause import Paused
from rota.worker.claiming.held import Wait
from rota.worker.claiming.offers import Part


class Claim(Struct, frozen=True):
    """Run one claim statement. With `places`, the kinds compete for that many free slots.

    `is_survey` means that it includes every competing kind with a free slot, even those without known jobs.
    `in_order` means that the oldest jobs get the places. With `refill`, it is a `Store._refill` for
    these kinds. `arrivals_s` is as in `Store.claim_shared`, and `completes` means that it also writes the pending
    successes. With `chosen`, it takes only these jobs of its one kind.
    """

    requests: Sequence[ClaimRequest]
    places: int | None = None
    is_survey: bool = False
    in_order: bool = False
    refill: KindGroups | None = None
    arrivals_s: float | None = None
    completes: bool = False
    chosen: Sequence[JobId] = ()


class Subscribe(Struct, frozen=True):
    """Ask for notifications of exactly these kinds. The fields are those of `Store.wait`."""

    kinds: frozenset[str]
    no_slot: frozenset[str] = frozenset()
    has_jobs: bool = False


class CheckPrefetch(Struct, frozen=True):
    """Run `Store._may_prefetch`."""


class Disown(Struct, frozen=True):
    """Release the jobs of a claim that committed although its reply was lost: all but the running ones and these."""

    prefetched: list[JobId]


class Start(Struct, frozen=True):
    """Run these jobs, which have slots. Their claim was sent at `sent_at`."""

    jobs: list[ClaimedJob]
    sent_at: float
    prefetched: bool


class GiveBack(Struct, frozen=True):
    """Requeue these prefetched jobs."""

    jobs: list[ClaimedJob]


class Relay(Struct, frozen=True):
    """If these kinds have due jobs, report `BecameDue` and offer the jobs to other workers."""

    kinds: Collection[str]


class Admit(Struct, frozen=True):
    """Check for jobs that their order key or key limit now admits. It is `urgent` if a kind has run out of jobs."""

    urgent: bool


class Continue(Struct, frozen=True):
    """Let the job of this wait continue, which has its slot back."""

    wait: Wait


class Replied(Struct, frozen=True):
    """The statement has succeeded."""

    result: SharedClaim | list[ClaimedJob] | bool | None = None


class Failed(Struct, frozen=True):
    """The statement has raised an error. It may have taken effect."""


class BecameDue(Struct, frozen=True):
    """These kinds may have jobs to claim."""

    kinds: Collection[str]


class ChunkRipens(Struct, frozen=True):
    """A chunk task has jobs that the claim in flight has left, and that may be claimed in so many seconds.

    `wasted_s` is how long that claim has taken, if it got no job.
    """

    kind: str
    in_s: float
    wasted_s: float = 0.0


class Notified(Struct, frozen=True):
    """The database has announced a job, or the worker polls for the kinds that it has muted."""

    kinds: Collection[str]
    part: Part = "anyone"


class Ended(Struct, frozen=True):
    """The runs of these jobs have ended."""

    jobs: Sequence[ClaimedJob]


class Written(Struct, frozen=True):
    """Completions of these kinds are stored. The prefetched jobs of the kinds in `requeued` are back in the queue."""

    kinds: Collection[str]
    requeued: Collection[str] = ()


class Polled(Struct, frozen=True):
    """A poll has returned the pauses, and this worker's cancelled jobs. Nothing is claimed before the first."""

    paused: Paused
    cancelled: Collection[JobId] = ()


class KindChanged(Struct, frozen=True):
    """The worker runs a further kind, or an operator has changed the limits of one."""

    kind: KindSettings


class IntakeChanged(Struct, frozen=True):
    """The worker has stopped or resumed taking new work."""

    open: bool


class WaitBegan(Struct, frozen=True):
    """A running job waits, and gives up what `held.COUNTS_AGAINST` says. This also withdraws a `SlotWanted`."""

    wait: Wait


class SlotWanted(Struct, frozen=True):
    """A wait is over. Its job gets `Continue` as soon as there is room, ahead of the jobs in the queue."""

    wait: Wait


class WaitEnded(Struct, frozen=True):
    """The job of a wait has continued without asking, even if that exceeds a limit."""

    wait: Wait


class UnknownWaitsChanged(Struct, frozen=True):
    """This many handlers wait for other jobs, in threads that do not show which job they belong to."""

    count: int


class JobsChosen(Struct, frozen=True):
    """`Planner.look_ahead` may have jobs to claim."""


class TimerFired(Struct, frozen=True):
    """The time in `Planner.wake_at` has come."""


PolicyQuery = CheckPrefetch
Statement = Claim | Subscribe | Disown | PolicyQuery
Command = Start | GiveBack | Relay | Admit | Continue
_Reply = Replied | Failed
_Hint = BecameDue | ChunkRipens | Notified | Written | Polled | JobsChosen | TimerFired
_HeldChange = Ended | WaitBegan | SlotWanted | WaitEnded | UnknownWaitsChanged
Event = _Reply | _Hint | _HeldChange | KindChanged | IntakeChanged
