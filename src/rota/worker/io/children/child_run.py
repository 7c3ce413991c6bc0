"""The worker's side of one run in a child process: it sends the job, and handles messages until the run ends."""

import asyncio
import os
import sys
from collections.abc import Callable
from typing import Any, Final

from msgspec import structs

from rota.errors import SettingsError
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.tracing import Span
from rota.queue.arguments.metadata import with_trace_context
from rota.queue.crashes import may_repeat
from rota.queue.declarations.error_rules import error_rules
from rota.queue.job import ClaimedJob
from rota.queue.outcomes import GiveBack
from rota.worker.children.child_messages import HandlerPath, Run, RunEnded, outcome_message
from rota.worker.children.import_paths import ModulePath
from rota.worker.completions.transitions import unstarted_outcome
from rota.worker.io.children.process_pool import ChildDied, ChildLost, ChildProcess, ProcessPool
from rota.worker.io.execution.job_run import JobRun
from rota.worker.io.execution.timeouts.timeout_timers import ChildTimeout
from rota.worker.io.hooks.registry import module_path

NO_CHILD_WAIT_S: Final = 2.0
"""How long a job that got no child process stays in the queue, so that a machine out of memory can recover."""
STOPPED_EXIT_S: Final = 1.0
"""How long the completion of a stopped job waits for the exit hooks of its child process."""

log = get_logger("rota.worker")


async def run_in_child(run: JobRun, pool: ProcessPool, *, replays_steps: bool = False) -> RunEnded:
    """Runs a job in a child process, and returns the child's final message.

    If no child can be started, or the child is lost together with its fork server, the job is given back.

    Raises:
        ChildDied: The child process ended during the job.
    """
    while (ended := await _run_once(run, pool, replays_steps=replays_steps)).port_in_use is not None:
        pool.redirected_ports.add(ended.port_in_use)
    if ended.last and (requeue := unstarted_outcome(ended)) is not None:
        _log_requeue(run.job, requeue.reason)
    return ended


async def _run_once(run: JobRun, pool: ProcessPool, *, replays_steps: bool) -> RunEnded:
    target = handler_path(run.handler.function, app_at=run.handler.app_at)
    try:
        child = await pool.take(
            starting=lambda: run.progressed(None), module=ModulePath(target.module, target.main_path)
        )
    except ChildDied as error:
        # `last` says that the handler was not called.
        return structs.replace(_given_back(run, error), last=True)
    run.child = child
    child.follow(run.held)
    timeout = None if run.timeout is None else ChildTimeout(run, run.timeout, child, pool.jobs_per_cpu)
    try:
        if run.must_stop():
            raise ChildDied("The job had to stop while its child process was started")
        job = run.job if run.span is None else _in_span(run.job, run.span)
        kind = run.handler.kind
        request = Run(
            target,
            job,
            deadline=run.held.deadline,
            schema=run.schema,
            holder=run.holder,
            time_limit=None if run.timeout is None else run.timeout.limit,
            replays_steps=replays_steps,
            app=run.handler.registry.fingerprint,
            compensates=kind.compensate,
            step_threads=kind.step_threads,
            error_rules=error_rules(kind.retry_on, kind.fail_on) if kind.fail_on or kind.retry_on is not None else None,
        )
        child.start_run(request)
        while True:
            for message in await child.messages():
                if timeout is not None:
                    timeout.observe(message)
                if isinstance(message, RunEnded):
                    return message
                run.handle_message(child, message)
    except ChildDied as error:
        # If the worker did not kill the child and the lease has expired, the child enforced the deadline itself.
        run.held.guarded = not run.killed and lease_clock() >= run.held.deadline - run.held.stop_margin_s
        run.killed = run.killed or run.held.guarded
        if isinstance(error, ChildLost) and not run.killed and may_repeat(run.job, run.handler.kind):
            requeued = _given_back(run, error)
            _log_requeue(run.job, str(error))
            return requeued
        raise
    except asyncio.CancelledError:
        # This task is ending, so nothing would supervise the child any more.
        run.killed = True
        child.kill()
        raise
    finally:
        child.held = None
        if timeout is not None:
            timeout.close()
        run.child = None
        run.drop_calls()
        if run.stop_handled_at is not None:
            # A kill may already be scheduled, and it must not hit the child's next job.
            await _end(child, run)
        await pool.give_back(child)


async def _end(child: ChildProcess, run: JobRun) -> None:
    """Ends the child of a stopped job. If the lease allows, it first runs its exit hooks."""
    try:
        if not child.ended and run.loss is None:
            await child.tear_down(min(STOPPED_EXIT_S, (run.held.deadline - lease_clock()) / 4))
    finally:
        child.kill()


def _in_span(job: ClaimedJob, span: Span) -> ClaimedJob:
    return structs.replace(job, trace=with_trace_context(job.trace, span.trace))


def _given_back(run: JobRun, error: ChildDied) -> RunEnded:
    if run.must_stop():
        raise error
    return outcome_message(GiveBack(str(error), NO_CHILD_WAIT_S))


def _log_requeue(job: ClaimedJob, error: str | None) -> None:
    log.warning("job goes back: it has no child process", job_id=str(job.id), kind=job.kind, error=error)


def handler_path(function: Callable[..., Any], *, app_at: tuple[str, str] | None = None) -> HandlerPath:
    """Returns the path by which a child process imports a handler's function."""
    if app_at is None:
        return _path(function.__module__, function.__qualname__)
    return structs.replace(_path(*app_at), declared_in=module_path(function.__module__))


def _path(module: str, name: str) -> HandlerPath:
    if module != "__main__":
        return HandlerPath(module, name)
    main = sys.modules["__main__"]
    if main.__spec__ is not None:
        return HandlerPath(main.__spec__.name, name)
    if not os.path.exists(path := getattr(main, "__file__", "")):
        raise SettingsError(
            "This job runs in a child process, because of timeout_s or isolation='process'. A child process cannot "
            "import a task from a notebook, `python -c` or standard input: move it to a module."
        )
    return HandlerPath("__main__", name, path)
