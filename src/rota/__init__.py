"""Rota: background jobs for services that already run PostgreSQL.

Start with `App`. The names exported here are the public API, together with `rota.testing` and `rota.contrib`. All other
modules are internal and may change. A name is imported on first use, so a program loads only what it needs.
"""

lazy from rota.app import App
lazy from rota.app.blueprint import Blueprint
lazy from rota.errors import (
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
lazy from rota.interfaces.commands import Completed
lazy from rota.interfaces.compute import ComputePolicy
lazy from rota.interfaces.sessions import Session
lazy from rota.interfaces.workspaces import Workspace
lazy from rota.io.logs.records import JobLogFilter
lazy from rota.io.postgres.blocking import BlockingConnection
lazy from rota.model.ids import BatchId, JobId
lazy from rota.objects.store import ObjectInfo
lazy from rota.queue.admin.answers import JobChanges, ListedJob
lazy from rota.queue.batch_results import BatchResult
lazy from rota.queue.client.io.joining import outside_transaction
lazy from rota.queue.conditions import KeyLimit
lazy from rota.queue.failures import JobFailure
lazy from rota.queue.job import (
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
lazy from rota.queue.limits import Rate
lazy from rota.queue.monitor.overview import Viewer
lazy from rota.queue.new_job import NO_TENANT
lazy from rota.queue.outcomes import Again, Cancelled, Fail, GiveBack, Retry, Snooze, Yield
lazy from rota.queue.pass_run import PassRun
lazy from rota.queue.pause import Pause
lazy from rota.queue.retry import Exponential, Fixed
lazy from rota.queue.schedules import Schedule
lazy from rota.queue.status import JobStatus, StepStatus
lazy from rota.queue.streams import StreamItem
lazy from rota.runners.media.expectation import Media
lazy from rota.settings import Settings
lazy from rota.steps.io.step_try import CurrentStep
lazy from rota.steps.suspension import Suspended
lazy from rota.tasks.io.task import Task
lazy from rota.version import __version__
lazy from rota.worker.handlers.markers import Depends
lazy from rota.worker.handlers.providers import resource
lazy from rota.worker.io.execution.ctx.context import Context
lazy from rota.worker.io.execution.current import current
lazy from rota.worker.io.hooks.enqueueing import PendingJob
lazy from rota.worker.io.worker import Worker

__all__ = [
    "NO_TENANT",
    "Again",
    "App",
    "BatchCounts",
    "BatchId",
    "BatchNotFound",
    "BatchResult",
    "BatchStatus",
    "BlockingConnection",
    "Blueprint",
    "Cancelled",
    "Completed",
    "ComputeNotAllowed",
    "ComputePolicy",
    "Context",
    "CurrentStep",
    "DatabaseAway",
    "DatabaseError",
    "Depends",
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
    "JobChanges",
    "JobEnded",
    "JobFailed",
    "JobFailure",
    "JobId",
    "JobLogFilter",
    "JobNotFound",
    "JobStatus",
    "JobTimeout",
    "JournalCorrupt",
    "KeyLimit",
    "LeaseLost",
    "ListedJob",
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
    "Schedule",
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
    "StreamItem",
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
    "outside_transaction",
    "queued_key",
    "replace_key",
    "resource",
    "throttle_key",
]
