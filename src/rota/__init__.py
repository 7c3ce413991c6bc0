"""Rota: background jobs for services that already run PostgreSQL.

Start with `App`. The names exported here are the public API, together with `rota.testing` and `rota.contrib`. All other
modules are internal and may change.
"""

from rota.app import App
from rota.errors import (
    BatchNotFound,
    ComputeNotAllowed,
    DatabaseAway,
    DatabaseError,
    EmbeddedError,
    EnqueueError,
    ExecError,
    ExecFailed,
    ExecLost,
    ExecRefused,
    ExecStopped,
    ExecutionBusy,
    GatewayAbsent,
    GatewayAway,
    GatewayRefused,
    JobCancelled,
    JobEnded,
    JobFailed,
    JobNotFound,
    JobTimeout,
    JournalCorrupt,
    LeaseLost,
    MediaError,
    NoRunner,
    NoSlot,
    NotNow,
    ObjectError,
    ObjectNotFound,
    OpCancelled,
    OpFailed,
    OpInFlight,
    OpTimeout,
    OwnRunnerUnavailable,
    PayloadError,
    PoolTimeout,
    ProgramFailed,
    ProtocolError,
    ResultTimeout,
    RotaError,
    SchemaError,
    SessionError,
    SessionLost,
    SessionNotFound,
    SettingsError,
    SignalRefused,
    StepError,
    StepFailed,
    VerificationFailed,
    WebhookError,
    WebhookNotFound,
)
from rota.ids import BatchId, JobId
from rota.interfaces.commands import Completed
from rota.interfaces.compute import ComputePolicy
from rota.interfaces.sessions import Session
from rota.interfaces.workspaces import Workspace
from rota.io.logs.records import JobLogFilter
from rota.io.postgres.blocking import BlockingConnection
from rota.objects.store import ObjectInfo
from rota.queue.batch_results import BatchResult
from rota.queue.failures import JobFailure
from rota.queue.job import (
    BatchCounts,
    BatchStatus,
    Enqueued,
    EnqueuedBatch,
    NewJob,
    State,
    debounce_key,
    forever_key,
    merge_key,
    open_key,
    queued_key,
    replace_key,
    throttle_key,
)
from rota.queue.limits import Rate
from rota.queue.monitor.overview import Viewer
from rota.queue.outcomes import Again, Cancelled, Fail, GiveBack, Retry, Snooze, Yield
from rota.queue.pause import Pause
from rota.queue.periodic import PassRun
from rota.queue.retry import Exponential, Fixed
from rota.queue.status import JobStatus, StepStatus
from rota.runners.media.expectation import Media
from rota.settings import Settings
from rota.steps.io.step_try import CurrentStep
from rota.steps.suspension import Suspended
from rota.tasks.io.task import Task
from rota.version import __version__
from rota.worker.io.execution.context import Context
from rota.worker.io.execution.current import current
from rota.worker.io.hooks.enqueueing import PendingJob
from rota.worker.io.worker import Worker

__all__ = [
    "Again",
    "App",
    "BatchCounts",
    "BatchId",
    "BatchNotFound",
    "BatchResult",
    "BatchStatus",
    "BlockingConnection",
    "Cancelled",
    "Completed",
    "ComputeNotAllowed",
    "ComputePolicy",
    "Context",
    "CurrentStep",
    "DatabaseAway",
    "DatabaseError",
    "EmbeddedError",
    "EnqueueError",
    "Enqueued",
    "EnqueuedBatch",
    "ExecError",
    "ExecFailed",
    "ExecLost",
    "ExecRefused",
    "ExecStopped",
    "ExecutionBusy",
    "Exponential",
    "Fail",
    "Fixed",
    "GatewayAbsent",
    "GatewayAway",
    "GatewayRefused",
    "GiveBack",
    "JobCancelled",
    "JobEnded",
    "JobFailed",
    "JobFailure",
    "JobId",
    "JobLogFilter",
    "JobNotFound",
    "JobStatus",
    "JobTimeout",
    "JournalCorrupt",
    "LeaseLost",
    "Media",
    "MediaError",
    "NewJob",
    "NoRunner",
    "NoSlot",
    "NotNow",
    "ObjectError",
    "ObjectInfo",
    "ObjectNotFound",
    "OpCancelled",
    "OpFailed",
    "OpInFlight",
    "OpTimeout",
    "OwnRunnerUnavailable",
    "PassRun",
    "Pause",
    "PayloadError",
    "PendingJob",
    "PoolTimeout",
    "ProgramFailed",
    "ProtocolError",
    "Rate",
    "ResultTimeout",
    "Retry",
    "RotaError",
    "SchemaError",
    "Session",
    "SessionError",
    "SessionLost",
    "SessionNotFound",
    "Settings",
    "SettingsError",
    "SignalRefused",
    "Snooze",
    "State",
    "StepError",
    "StepFailed",
    "StepStatus",
    "Suspended",
    "Task",
    "VerificationFailed",
    "Viewer",
    "WebhookError",
    "WebhookNotFound",
    "Worker",
    "Workspace",
    "Yield",
    "__version__",
    "current",
    "debounce_key",
    "forever_key",
    "merge_key",
    "open_key",
    "queued_key",
    "replace_key",
    "throttle_key",
]
