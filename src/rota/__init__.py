"""Rota: background jobs for services that already run PostgreSQL.

Start with `App`. The names exported here are the public API, together with `rota.testing` and `rota.contrib`. All other
modules are internal and may change. A name is imported on first use, so a program loads only what it needs.
"""

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from rota.app import App
    from rota.app.blueprint import Blueprint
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
    from rota.interfaces.commands import Completed
    from rota.interfaces.compute import ComputePolicy
    from rota.interfaces.sessions import Session
    from rota.interfaces.workspaces import Workspace
    from rota.io.logs.records import JobLogFilter
    from rota.io.postgres.blocking import BlockingConnection
    from rota.model.ids import BatchId, JobId
    from rota.objects.store import ObjectInfo
    from rota.queue.admin.answers import JobChanges, ListedJob
    from rota.queue.batch_results import BatchResult
    from rota.queue.conditions import KeyLimit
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
    from rota.queue.new_job import NO_TENANT
    from rota.queue.outcomes import Again, Cancelled, Fail, GiveBack, Retry, Snooze, Yield
    from rota.queue.pass_run import PassRun
    from rota.queue.pause import Pause
    from rota.queue.payloads.lost_types import PayloadWarning
    from rota.queue.retry import Exponential, Fixed
    from rota.queue.schedules import Schedule
    from rota.queue.status import JobStatus, StepStatus
    from rota.queue.streams import StreamItem
    from rota.runners.media.expectation import Media
    from rota.settings import Settings
    from rota.steps.io.step_try import CurrentStep
    from rota.steps.suspension import Suspended
    from rota.tasks.io.task import Task
    from rota.version import __version__
    from rota.worker.io.execution.ctx.context import Context
    from rota.worker.io.execution.current import current
    from rota.worker.io.hooks.enqueueing import PendingJob
    from rota.worker.io.worker import Worker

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
    "PayloadWarning",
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
    "queued_key",
    "replace_key",
    "throttle_key",
]

_EXPORTS = {
    "app": "App",
    "app.blueprint": "Blueprint",
    "model.ids": "BatchId JobId",
    "interfaces.commands": "Completed",
    "interfaces.compute": "ComputePolicy",
    "interfaces.sessions": "Session",
    "interfaces.workspaces": "Workspace",
    "io.logs.records": "JobLogFilter",
    "io.postgres.blocking": "BlockingConnection",
    "objects.store": "ObjectInfo",
    "queue.admin.answers": "JobChanges ListedJob",
    "queue.batch_results": "BatchResult",
    "queue.failures": "JobFailure",
    "queue.job": (
        "BatchCounts BatchStatus Enqueued EnqueuedBatch NewJob State debounce_key "
        "forever_key merge_key open_key queued_key replace_key throttle_key"
    ),
    "queue.limits": "Rate",
    "queue.monitor.overview": "Viewer",
    "queue.new_job": "NO_TENANT",
    "queue.conditions": "KeyLimit",
    "queue.outcomes": "Again Cancelled Fail GiveBack Retry Snooze Yield",
    "queue.pause": "Pause",
    "queue.payloads.lost_types": "PayloadWarning",
    "queue.pass_run": "PassRun",
    "queue.schedules": "Schedule",
    "queue.retry": "Exponential Fixed",
    "queue.status": "JobStatus StepStatus",
    "queue.streams": "StreamItem",
    "runners.media.expectation": "Media",
    "settings": "Settings",
    "steps.io.step_try": "CurrentStep",
    "steps.suspension": "Suspended",
    "tasks.io.task": "Task",
    "version": "__version__",
    "worker.io.execution.ctx.context": "Context",
    "worker.io.execution.current": "current",
    "worker.io.hooks.enqueueing": "PendingJob",
    "worker.io.worker": "Worker",
}
"""The names of each module. The others in `__all__` are errors."""


def _load(name: str) -> Any:
    if name in __all__:
        module = next((module for module, names in _EXPORTS.items() if name in names.split()), "errors")
        globals()[name] = value = getattr(importlib.import_module(f"rota.{module}"), name)
        return value
    if name in ("app", "errors", "settings"):
        return importlib.import_module(f"rota.{name}")
    raise AttributeError(f"module 'rota' has no attribute {name!r}")


if not TYPE_CHECKING:  # A type checker must still report a misspelt name.
    __getattr__ = _load


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
