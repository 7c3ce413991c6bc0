"""The messages between a worker and the child processes that run its handlers, in `rota.formats.framing` format.

A child runs one job at a time. It sends `Ready` and receives `Run`. While the handler runs, the child sends
`ProgressReported`, `Emitted` and `LogWritten`, and the worker may send `Stop` to end the job. Such
updates travel on a second socket, in `ForRun`. The child finishes with `RunEnded`.
`Exit` asks an idle child to tear down its lifespan hooks and exit.

The messages for commands on exec servers are in `rota.worker.children.child_calls`, and those for steps in
`child_steps`.

Both sides come from the same installation, so the messages have no version.
"""

from collections.abc import Callable
from typing import Any, Final, Literal
from uuid import UUID

import msgspec
from msgspec import Struct

from rota.formats.framing import HEADER, FrameDecoder, encode_frame
from rota.interfaces.commands import OUTPUT_BYTES_MAX
from rota.model.ids import Holder
from rota.queue.declarations.error_rules import ErrorRules
from rota.queue.failures import Failure
from rota.queue.history.tries import EndReason
from rota.queue.job import ClaimedJob, NewJob
from rota.queue.outcomes import HandlerOutcome, split_payload
from rota.queue.payloads.codec import cut_text
from rota.queue.payloads.noted import notes_of
from rota.queue.streams import Emitted
from rota.steps.aftermath import Aftermath
from rota.steps.suspension import Suspension
from rota.worker.children.child_calls import ExecAbandoned, ExecReply, ExecRequest
from rota.worker.children.child_steps import StepReply, StepRequest
from rota.worker.children.import_paths import HookPath, ModulePath
from rota.worker.completions.raised import without_subclass
from rota.worker.completions.time_limit import TimeLimit

START_S_MAX: Final = 30.0
"""How long a child may take to become ready before it is killed. It may take as long again to import the application
for its first job, and until then the job counts as making progress.
"""
MOVES_S: Final = 0.2
"""How often the child reports progress during that import. A lease may be as short as one second."""
FRAME_BYTES_MAX: Final = OUTPUT_BYTES_MAX + 1024 * 1024
"""Enough for the largest output that `ctx.run_sync` returns, plus the rest of the message."""
READ_BYTES: Final = 1 << 16
"""The size of one read. From 128 KiB, the allocator may map and unmap memory for each read, however little it gets."""


class HookSetup(Struct, frozen=True):
    """The worker's hooks in order, and how long the start or the teardown of one lifespan hook may take."""

    paths: tuple[HookPath, ...] = ()
    timeout_s: float = 0.0

    @property
    def lifespan_s_max(self) -> float:
        """How long all lifespan hooks together may take to start, or to tear down. It is 0 if there are none."""
        return self.timeout_s * sum(path.type == "lifespan" for path in self.paths)


class HandlerPath(Struct, frozen=True):
    """Where to find a handler function: in a module to import, or in the program's main file at `main_path`."""

    module: str
    name: str
    main_path: str | None = None
    declared_in: ModulePath | None = None
    """If set, `name` is an app that has the handler once this module is imported too."""


class LogSetup(Struct, frozen=True):
    """The worker's logging configuration, for the child to compare with and apply.

    Attributes:
        log_format: As in `rota.io.logs.log.State`.
        log_level: As in `State`.
        packages: As in `State`.
        levels: The level of each logger that has one set.
        disabled_level: The argument of `logging.disable`.
        parts: A name for each of the application's log handlers, filters and hooks, and for its structlog
            configuration.
    """

    log_format: str | None = None
    log_level: str = "info"
    packages: tuple[str, ...] | None = None
    levels: dict[str, int] = {}
    disabled_level: int = 0
    parts: frozenset[str] = frozenset()


class JobDatabase(Struct, frozen=True):
    """Where `ctx.connection` connects in a child process, and how many connections it may open."""

    dsn: str
    pooler: Literal["none", "transaction"]
    pool_size: int
    name: str | None = None


class Begin(Struct, frozen=True, tag=True):
    """To the child, as the first message: the worker's module search path, logging setup, database and hooks.

    The worker's environment and working folder may have changed since the fork server started.
    """

    sys_path: list[str]
    logs: LogSetup = msgspec.field(default_factory=LogSetup)
    database: JobDatabase | None = None
    hooks: HookSetup = HookSetup()
    environ: dict[bytes, bytes] = {}
    folder: bytes = b"."
    redirected_ports: tuple[int, ...] = ()


class Run(Struct, frozen=True, tag=True):
    """To the child: run this job."""

    target: HandlerPath
    job: ClaimedJob
    deadline: float
    """When the lease expires, on the clock of `rota.io.clock`, which both processes share."""
    schema: str
    holder: Holder | None
    """The worker that holds the lease."""
    time_limit: TimeLimit | None = None
    replays_steps: bool = False
    """Whether the job is suspended after each step that it records, for tests."""
    compensates: bool = False
    """The kind's option `compensate`."""
    app: int = 0
    """The fingerprint of the handler's registry, because several apps may register one function."""
    error_rules: ErrorRules | None = None
    """The kind's `retry_on` and `fail_on`, if it has either."""
    step_threads: int | None = None
    """The kind's option of that name."""


class Stop(Struct, frozen=True, tag=True):
    """To the child: stop the job. `ctx.should_stop` becomes true."""


class Exit(Struct, frozen=True, tag=True):
    """To an idle child: tear down the lifespan hooks, and exit."""


class Waiting(Struct, frozen=True, tag=True):
    """To the child: whether a job of higher priority is waiting. This sets `ctx.should_yield`."""

    asked: bool


RunUpdate = Stop | Waiting | ExecReply | StepReply


class ForRun(Struct, frozen=True, tag=True):
    """To the child: an update for the job of its `number`-th `Run` message."""

    number: int
    update: RunUpdate


class Ready(Struct, frozen=True, tag=True):
    """To the worker: the child is ready for a job."""


class Loaded(Struct, frozen=True, tag=True):
    """To the worker: importing a handler and starting the hooks took this long, which a new child would repeat."""

    seconds: float


class Started(Struct, frozen=True, tag=True):
    """To the worker, only for a job with a time limit: the handler is about to be called, so the limit starts."""


class TimeoutPaused(Struct, frozen=True, tag=True):
    """To the worker: whether a call of the job waits for a machine. It is repeated to renew the timeout's pause."""

    paused: bool


class LoadingResource(Struct, frozen=True, tag=True):
    """To the worker: the job begins or ceases to wait for a resource, which pauses its timeout."""

    paused: bool


class ProgressReported(Struct, frozen=True, tag=True):
    """To the worker: the job made progress, which allows its lease to be extended."""

    progress: dict[str, Any] | None = None
    step: int | None = None
    after: bytes | None = None


class LogWritten(Struct, frozen=True, tag=True):
    """To the worker: a record from `ctx.log`, in the form in which it is stored with the job."""

    number: int
    logged_at: float
    level: str
    event: str
    fields: str | None = None


class Logged(Struct, frozen=True, tag=True):
    """To the worker: a pickled log entry for it to emit. `source` is `record` (the logging module), `event` (Rota's own
    logger) or `structlog`.
    """

    source: str
    data: bytes
    job_id: UUID | None = None


class WaitReported(Struct, frozen=True, tag=True):
    """To the worker: the handler waits for another job, or has stopped waiting, as in `rota.io.waiting`."""

    wait_id: UUID
    event: Literal["blocked", "polled", "over"]
    call: tuple[UUID, bool] | None = None


class Closing(Struct, frozen=True, tag=True):
    """To the worker: the handler is about to complete the job in a transaction of its own."""


class RunEnded(Struct, frozen=True, tag=True):
    """To the worker: the handler has finished, with a result, an outcome or an error.

    Attributes:
        result: The value that the handler returned, or the new payload of `Again`, as JSON.
        outcome: The class name of the outcome that it returned, such as `Retry`.
        facts: The fields of that outcome.
        error: The error message.
        error_type: The class of the exception, which the child has already logged.
        failure: What to store about the error.
        final: Whether the error is permanent, so that a retry cannot help.
        stop_seen: Whether the handler had seen the request to stop.
        follow_ups: The jobs to enqueue together with a success.
        written: Whether the handler wrote the success in its own transaction.
        known_committed: Whether that transaction is known to have committed.
        batch_id: The batch of a job whose success the handler wrote.
        last: Whether the child must not get another job, because its hooks failed to start.
        ancestries: The classes of the exception, to match against `retry_on` and `fail_on`.
        traceback: Where the outcome was raised, if it was not returned.
        timed_out: Whether the try exceeded its time limit. The child must then be killed.
        suspension: What the job waits for, if a step has suspended it.
    """

    result: str | None = None
    outcome: str | None = None
    facts: dict[str, Any] = {}
    error: str | None = None
    error_type: str | None = None
    failure: Failure | None = None
    final: bool = False
    stop_seen: bool = False
    follow_ups: tuple[NewJob, ...] = ()
    written: bool = False
    known_committed: bool = False
    batch_id: UUID | None = None
    last: bool = False
    ancestries: tuple[frozenset[str], ...] = ()
    traceback: str | None = None
    timed_out: bool = False
    suspension: Suspension | None = None
    reported: bool = False
    """The handler has raised `Reported`, whose text is in `result`."""
    sent_to_sentry: bool = False
    port_in_use: int | None = None
    """The port that has kept the child from loading the program (`rota.io.process.supervision.ports`)."""
    result_notes: str | None = None
    end_reason: EndReason = EndReason.OTHER
    aftermath: Aftermath | None = None
    entries: tuple[RunEnded | str | None, ...] | None = None
    """For each job of a chunk task's call, its own message, or only its `result`."""
    rejected: dict[int, RunEnded] | None = None
    """The jobs of such a call whose payloads do not fit, by position. The handler was not called."""
    regroups: bool = False
    """Such a call has read a value on which its jobs differ. The next two name it, as for `groups_of`."""
    regroup_key: str | None = None
    regroup_field: str | None = None


Message = (
    Begin
    | Run
    | ForRun
    | Exit
    | Ready
    | Loaded
    | Started
    | TimeoutPaused
    | LoadingResource
    | ProgressReported
    | Emitted
    | LogWritten
    | Logged
    | WaitReported
    | Closing
    | RunEnded
    | ExecRequest
    | ExecAbandoned
    | StepRequest
)
_decoder: Final[msgspec.msgpack.Decoder[Message]] = msgspec.msgpack.Decoder(Message)
_OUTCOMES: Final = {outcome.__name__: outcome for outcome in HandlerOutcome.__args__}

frame: Final[Callable[[Message], bytes]] = encode_frame


class Frames(FrameDecoder[Message]):
    """Decodes the stream of messages from or to a child process."""

    def __init__(self) -> None:
        super().__init__(_decoder, bytes_max=FRAME_BYTES_MAX)


def last_frame(ended: RunEnded) -> bytes:
    """Encodes the last message of a job. If it is too large or cannot be encoded, it is replaced by a permanent
    failure, as happens with a result that cannot be stored.
    """
    try:
        data = frame(ended)
    except Exception as error:
        return frame(_permanent_failure(ended, f"What the task returned cannot be handed to its worker: {error}"))
    if len(data) - HEADER.size > FRAME_BYTES_MAX:
        size = f"{len(data):,} bytes, including its follow-up jobs; at most {FRAME_BYTES_MAX:,} are allowed"
        return frame(_permanent_failure(ended, f"The job's outcome has {size} in a child process"))
    return data


def _permanent_failure(ended: RunEnded, error: str) -> RunEnded:
    # A success that the handler has already written remains valid.
    return RunEnded(
        error=cut_text(error),
        final=True,
        stop_seen=ended.stop_seen,
        written=ended.written,
        known_committed=ended.known_committed,
        batch_id=ended.batch_id,
        timed_out=ended.timed_out,
    )


def outcome_message(outcome: HandlerOutcome) -> RunEnded:
    """Converts a handler's outcome to a message, with its texts cut to the length that a job stores."""
    outcome, payload = split_payload(outcome)
    outcome = without_subclass(outcome)
    given: dict[str, Any] = {name: getattr(outcome, name) for name in outcome.__match_args__}
    facts = {name: cut_text(fact) if isinstance(fact, str) else fact for name, fact in given.items()}
    return RunEnded(
        outcome=type(outcome).__name__, facts=facts, result=payload and str(payload), result_notes=notes_of(payload)
    )


def outcome_of(ended: RunEnded) -> HandlerOutcome:
    """Rebuilds the handler's outcome from a message that carries one."""
    assert ended.outcome is not None, "asked for the outcome of a message without one"
    outcome: HandlerOutcome = _OUTCOMES[ended.outcome](**ended.facts)
    return outcome
