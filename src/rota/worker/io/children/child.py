"""The child process that runs jobs with `isolation="process"`, one at a time.

The fork server starts it (`fork_loop`), and the worker talks to it over two sockets (`child_inbox`). The child finds
handlers by name (`child_loader`), and exits when the worker does. The worker makes all decisions, and kills the child
when it must. The one exception is an expired lease (`child_deadline`).
"""

import os
import signal
import socket
import sys
import threading
from contextlib import nullcontext
from contextvars import copy_context
from functools import partial
from typing import Final, cast

from rota.errors import PayloadError
from rota.io import sentry, tracing, waiting
from rota.io.logs.records import enter_job
from rota.io.process import exit_hooks
from rota.io.process.cleanup import buffered_files, flush
from rota.io.process.supervision import ports
from rota.io.process.system import signals
from rota.io.process.system.prctl import set_name
from rota.queue.outcomes import Yield, Yielded
from rota.worker.children.child_messages import (
    Ready,
    Run,
    RunEnded,
    Started,
)
from rota.worker.completions import transitions
from rota.worker.io.children import child_reports
from rota.worker.io.children.child_deadline import DeadlineGuard
from rota.worker.io.children.child_host import ChildHost
from rota.worker.io.children.child_inbox import Inbox
from rota.worker.io.children.child_loader import HooksFailed, get_handler, not_started
from rota.worker.io.children.child_times import ChildTimes
from rota.worker.io.execution.ctx.context import Context
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.job_run import FORKED_EXIT
from rota.worker.io.execution.timeouts.try_timeout import TryTimeout
lazy from rota.worker.chunks.entries import entries_of
lazy from rota.worker.io.children import child_chunks
lazy from rota.worker.io.execution.ctx.chunk_context import ChunkContext

NAME: Final = "rota-child"


def main(jobs_fd: int, updates_fd: int, times_fd: int) -> None:
    """Runs jobs until the worker sends `Exit` or closes the sockets."""
    # Only the worker decides when this process stops, so signals sent to its group are ignored.
    signals.ignore_stop_signals()
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    set_name(NAME)
    flush.use_line_buffering()
    times = ChildTimes(times_fd)
    os.close(times_fd)
    pid, sock, guard = os.getpid(), _socket(jobs_fd), DeadlineGuard(times)
    host = ChildHost(sock, guard, times)
    inbox = Inbox(sock, _socket(updates_fd), host)
    threading.Thread(target=inbox.read_updates, name="rota-updates", daemon=True).start()
    threading.Thread(target=guard.run, name="rota-guard", daemon=True).start()
    waiting.LISTENERS.append(host.report_wait)
    host.send(Ready())
    while (request := inbox.next_job()) is not None:
        report = host.with_run_state(_run(request, host, times))
        if os.getpid() != pid:
            # The handler has forked, and the copy has returned. It must not report this job or take the next one.
            os._exit(FORKED_EXIT)
        # Flush first: once the worker has the final message, this process may be killed at any time.
        flush.flush()
        if report.timed_out:
            tracing.export_metrics()
        buffered_files.flush()
        host.end()
        host.send_last(report)
    host.child_hooks.stop()
    exit_hooks.exit_with(0, frozen=False)


def _socket(fd: int) -> socket.socket:
    sock = socket.socket(fileno=fd)
    sock.setblocking(True)  # The program may have set a default timeout.
    sock.set_inheritable(False)
    return sock


def _run(request: Run, host: ChildHost, times: ChildTimes) -> RunEnded:
    try:
        handler = host.handler = get_handler(request, host)
    except BaseException as error:
        return _not_loaded(request, host, error)
    report = child_reports.new_report(request, host) if sentry.SDK in sys.modules else None
    jobs = request.job._chunk
    try:
        if jobs is None:
            payload = host.decode_payload(request.job)
        else:
            payload, rejected = child_chunks.decode_items(request, jobs, host)
            if rejected:
                return RunEnded(rejected=rejected)
    except PayloadError as error:
        return transitions.payload_report(request.job, error, kind=handler.kind)
    context = Context(request.job, payload, host) if jobs is None else ChunkContext(request.job, payload, host)
    reads = None if jobs is None else cast("ChunkContext", context)._reads
    try:
        job, variables = request.job, copy_context() if report is None else report.variables.copy()
        variables.run(enter_job, job)
        tracing.attach_trace(job.trace, variables, job._baggage)
        variables.run(CURRENT.set, context)
        if request.time_limit is not None:
            host.timeout = TryTimeout(request.time_limit, cpu_wait_s=times.cpu_wait_s)
            host.send(Started())
        with nullcontext() if host.timeout is None else host.watching_machines(variables):
            if handler.is_async:
                start = partial(host.with_steps, partial(handler.call, context, payload))
                returned = host.coroutines.run(start, variables, timeout=host.timeout)
            elif host.timeout is not None:
                returned = variables.run(host.timeout.call, host.with_steps_sync, handler.call, context, payload)
            else:
                returned = variables.run(host.with_steps_sync, handler.call, context, payload)
        if jobs is not None and reads is not None:
            reads.check(entries := entries_of(returned, len(jobs)))
            return child_chunks.report_entries(request, jobs, host, entries)
    except Yielded:
        returned = Yield()
    except BaseException as error:
        return (reads and reads.regroup) or child_reports.raised(request, host, report, error, variables)
    return (reads and reads.regroup) or child_reports.returned(request, host, report, returned)


def _not_loaded(request: Run, host: ChildHost, error: BaseException) -> RunEnded:
    if port := ports.to_report(error):
        return RunEnded(port_in_use=port, last=True)
    if isinstance(error, HooksFailed):
        return not_started(str(error))
    prefix = f"Task {request.job.kind!r} cannot be loaded in a child process: "
    report = child_reports.new_report(request, host)
    return child_reports.reported(request, host, child_reports.failed(request, host, error, prefix), report, error)
