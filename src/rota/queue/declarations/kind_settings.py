"""The settings of a kind (job type), and their validation.

All kinds share the same code paths. They differ only in settings: lease, heartbeat, tries, backoff and concurrency.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from rota.errors import SettingsError
from rota.model.stored_options import CHECKS, TIMEOUT_RANGE, TIMEOUT_S_MAX, TIMEOUT_S_MIN
from rota.queue.arguments.validation import PRIORITY_MAX, is_number
from rota.queue.declarations.error_rules import class_faults
from rota.queue.declarations.queues import DEFAULT_QUEUE, is_queue_name
from rota.queue.limits import NO_LIMITS, Chunking, Limits
from rota.queue.payloads.codec import check_text
from rota.queue.retry import Fixed, RetryWaits, policy_faults

Isolation = Literal["auto", "async", "thread", "process"]
"""Where a handler runs: on the worker's event loop, in a thread, or in a child process that can be killed."""

LEASE_S: Final = 300.0
"""The default lease. Progress extends it."""
HEARTBEAT_S: Final = 30.0
"""The default interval at which a lease is renewed."""
MAX_TRIES: Final = 3
"""The default number of tries (attempts)."""
EXEC_LIMIT: Final = 1000
"""The default limit of a kind that uses exec servers. It is high because its share of their slots limits it."""
LIMIT: Final = 10
"""The default number of jobs of one kind that run at once in one worker process."""

KEEP_S_MAX: Final = 3650 * 86_400.0
"""The longest retention: ten years, as in the settings."""


@dataclass(frozen=True, slots=True)
class KindSettings:
    """The settings of one kind.

    Attributes:
        name: 1 to 200 characters.
        limit: How many of its jobs run at once in one worker process. With 0, the worker does not run the kind.
        lease_s: How long a job may run without progress, from 1 to 86,400 seconds.
        heartbeat_s: How often the lease is renewed. At most half the lease.
        max_tries: The number of tries before the job fails, from 1 to 1,000.
        retry: The backoff after a failed try.
        isolation: Where the handler runs.
        ends_alone: Whether each completion is written in a commit of its own.
        payload_type: The type that the handler takes, or `Any` for plain JSON values.
        keep_s: How long ended jobs are kept, from 0 seconds to ten years. None uses the app's setting.
        keep_failed_s: The same for failed jobs, which are kept at least as long as the others.
        limits: The limits that apply across all workers.
        cpu_bound: Whether its jobs share the CPUs with the process's other CPU-bound kinds. `limit` is then their
            number.
        urgent_priority: Jobs of this priority or higher may also use the CPUs that are reserved for urgent jobs.
        exec: The exec-server services that its jobs need. A worker claims no more jobs than its share of their slots.
        queue: The queue of its jobs that name none. See `rota.queue.declarations.queues`.
        is_periodic: Whether `@app.every` or `@app.cron` has declared it.
        on_failure: The kind of the job that is enqueued when a job of this kind fails for good.
        on_failure_priority: The priority that this other kind declares. With None, its job has that of the failed job.
        timeout_s: How long one try may run, unless the job has a timeout of its own. None means no limit.
        timeout_grace_s: How long a try that has timed out may take to stop.
        has_own_lease: Whether the kind sets `lease_s` itself. If not, a try with a timeout needs no progress reports.
        retry_on: The only exceptions that are retried. None means all.
        fail_on: The exceptions that are never retried.
        at_most_once: Whether a job whose handler has started never starts again. `max_tries` then bounds only the
            claims that are lost before the start.
        compensate: Whether the cancellation of a job is raised by its step calls, instead of stopping it.
        quiet_s: How long the worker renews the lease of a job that reports no progress.
        repeats_only_try: Whether a job with one try runs again after a crash for which it is not to blame.
        stall_s: The declared `lease_s`, if the setting `recovery_s` has shortened it. It adds to `quiet_s`.
        step_threads: A fixed limit on the plain step functions that one job runs at once.
        chunking: How the jobs of a chunk task share calls.
        other_names: The other names of a task with `aliases`. Each is a kind, and they share the task's limits.
        has_default_limit: Whether neither the code, a setting nor an operator has stated `limit`.
        shares_limit_with: Those of `other_names` whose jobs count against `limit`.
    """

    name: str
    limit: int = LIMIT
    lease_s: float = LEASE_S
    heartbeat_s: float = HEARTBEAT_S
    max_tries: int = MAX_TRIES
    retry: RetryWaits = field(default_factory=Fixed)
    isolation: Isolation = "auto"
    ends_alone: bool = False
    payload_type: Any = Any
    keep_s: float | None = None
    keep_failed_s: float | None = None
    limits: Limits = NO_LIMITS
    cpu_bound: bool = False
    urgent_priority: int | None = None
    exec: tuple[str, ...] = ()
    queue: str = DEFAULT_QUEUE
    is_periodic: bool = False
    on_failure: str | None = None
    timeout_s: float | None = None
    timeout_grace_s: float = 5.0
    has_own_lease: bool = False
    retry_on: tuple[type[BaseException], ...] | None = None
    fail_on: tuple[type[BaseException], ...] | None = None
    at_most_once: bool = False
    compensate: bool = False
    quiet_s: float = 0.0
    repeats_only_try: bool = False
    stall_s: float = 0.0
    step_threads: int | None = None
    chunking: Chunking | None = None
    on_failure_priority: int | None = None
    other_names: tuple[str, ...] = ()
    has_default_limit: bool = field(default=False, compare=False)
    shares_limit_with: tuple[str, ...] = field(default=(), init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        # The CPU slots are shared anyway, and a default limit promises nothing.
        is_stated = not (self.has_default_limit or self.cpu_bound)
        object.__setattr__(self, "shares_limit_with", self.other_names if is_stated else ())

    def check(self) -> None:
        """Validates the settings.

        Raises:
            SettingsError: A setting is invalid. The message names the kind and the setting.
        """
        rules: tuple[tuple[bool, str], ...] = (
            (1 <= len(self.name) <= 200, "needs a name of 1 to 200 characters"),
            (
                is_number(self.limit, 0, 100_000, whole=True),
                f'has limit={self.limit!r}; give "cpu", or 0 (keeps the task off) to 100,000',
            ),
            (is_number(self.lease_s, 1, 86_400), f"has lease_s={self.lease_s!r}; give 1 to 86,400 seconds"),
            (
                is_number(self.lease_s, 1, 86_400) and is_number(self.heartbeat_s, 0.1, self.lease_s / 2),
                f"has heartbeat_s={self.heartbeat_s!r} with lease_s={self.lease_s!r}; "
                "give at least 0.1 and at most half the lease, so that one lost heartbeat does not stop the job",
            ),
            (
                is_number(self.max_tries, 1, 1000, whole=True),
                f"has max_tries={self.max_tries!r}; give a whole number, 1 to 1,000",
            ),
            (
                self.isolation in ("auto", "async", "thread", "process"),
                f"has isolation={self.isolation!r}; give async, thread or process",
            ),
            (is_queue_name(self.queue), f"has the queue {self.queue!r}; give {CHECKS['queue'].advice}"),
            *policy_faults(self.retry),
            *class_faults("retry_on", self.retry_on),
            *class_faults("fail_on", self.fail_on),
            (self.at_most_once in (True, False), f"has at_most_once={self.at_most_once!r}; give True or False"),
            (self.compensate in (True, False), f"has compensate={self.compensate!r}; give True or False"),
            (self.ends_alone in (True, False), f"has ends_alone={self.ends_alone!r}; give True or False"),
            (
                self.step_threads is None or is_number(self.step_threads, 1, 1000, whole=True),
                f"has step_threads={self.step_threads!r}; give a whole number, 1 to 1,000",
            ),
            (
                isinstance(self.exec, tuple) and all(isinstance(service, str) and service for service in self.exec),
                f"has exec={self.exec!r}; give the names of services, such as exec=['ffmpeg']",
            ),
            (
                self.urgent_priority is None
                or is_number(self.urgent_priority, -PRIORITY_MAX, PRIORITY_MAX, whole=True),
                f"has urgent_priority={self.urgent_priority!r}; give a whole number",
            ),
            (
                self.urgent_priority is None or self.cpu_bound,
                f"has urgent_priority={self.urgent_priority}, which applies only with limit='cpu'",
            ),
            (
                self.on_failure is None or (isinstance(self.on_failure, str) and 1 <= len(self.on_failure) <= 200),
                f"has on_failure={self.on_failure!r}; give a task of this app, or a task's name",
            ),
            (
                self.timeout_s is None or is_number(self.timeout_s, TIMEOUT_S_MIN, TIMEOUT_S_MAX),
                f"has timeout_s={self.timeout_s!r}; give {TIMEOUT_RANGE}",
            ),
            (
                self.timeout_s is None or self.isolation != "thread",
                "has timeout_s with isolation='thread', but a thread cannot be stopped; "
                "leave out isolation, so that the task runs in a child process",
            ),
            *self.limits.faults(),
        )
        keeps = {"keep_s": self.keep_s, "keep_failed_s": self.keep_failed_s}
        rules += tuple(
            (
                seconds is None or is_number(seconds, 0, KEEP_S_MAX),
                f"has {name}={seconds!r}; give 0 to {KEEP_S_MAX:,.0f} seconds",
            )
            for name, seconds in keeps.items()
        )
        check_text("The name of a task", self.name)
        for valid, problem in rules:
            if not valid:
                raise SettingsError(f"Task {self.name!r} {problem}.")
        if self.on_failure is not None:
            check_text(f"The on_failure of task {self.name!r}", self.on_failure)


type OnFailure = str | tuple[str, int]
"""The name of an `on_failure` kind, with its priority if it declares one."""


def on_failure_kinds(kinds: Iterable[KindSettings]) -> dict[str, OnFailure]:
    """Returns the `on_failure` of each kind that has one."""
    found: dict[str, OnFailure] = {}
    for kind in kinds:
        if kind.on_failure is not None:
            priority = kind.on_failure_priority
            found[kind.name] = kind.on_failure if priority is None else (kind.on_failure, priority)
    return found
