"""Imports handlers and starts hooks in a child process, when a job first needs them."""

import importlib
import os
import runpy
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import cache
from types import ModuleType, SimpleNamespace
from typing import Any

from msgspec import structs

from rota.errors import SettingsError
from rota.io import preload
from rota.io.logs.log import get_logger
from rota.io.postgres import served
from rota.io.process.cleanup import buffered_files, exit_guard, flush, own_files
from rota.io.process.supervision import ports
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.declarations.registry import registry_of
from rota.queue.outcomes import GiveBack
from rota.worker.children.child_forks import Program
from rota.worker.children.child_messages import (
    MOVES_S,
    START_S_MAX,
    HandlerPath,
    Loaded,
    Run,
    RunEnded,
    outcome_message,
)
from rota.worker.children.import_paths import CHILD_MAIN, ModulePath
from rota.worker.completions import transitions
from rota.worker.handlers.handler import FORMER, PAYLOAD_TYPE, Handler, make_handler
from rota.worker.handlers.task_arguments import Arguments
from rota.worker.io.children.child_host import ChildHost
from rota.worker.io.execution.task_handler import find_handler, injected
from rota.worker.io.hooks.middleware import BROKEN_HOOK_WAIT_S
from rota.worker.io.hooks.registry import find_hook

_handlers: dict[tuple[HandlerPath, str, int], Handler] = {}
_sources: set[HandlerPath] = set()

log = get_logger("rota.worker")


class HooksFailed(Exception):
    """The hooks could not be imported or started, so this process cannot run any job."""


def not_started(reason: str) -> RunEnded:
    """Returns the final message for a job that a hook kept from starting. No try is counted."""
    return structs.replace(outcome_message(GiveBack(reason, BROKEN_HOOK_WAIT_S)), last=True)


def import_program(program: Program) -> None:
    """Imports handlers and hooks in a fork server, so that its children find them loaded."""
    importlib.import_module("rota.app.before_fork")
    sys.path[:] = program.sys_path
    served.by_process = program.database_name
    for module in program.modules:
        _load_module(module)
    for path in program.hooks.paths:
        find_hook(path, _load_module)


def get_handler(request: Run, host: ChildHost) -> Handler:
    """Returns the job's handler with its middleware. The first call also starts the hooks."""
    key = request.target, request.job.kind, request.app
    if key not in _handlers:
        source = structs.replace(request.target, name="")
        _handlers[key] = host.child_hooks.wrap(_import_handler(*key) if source in _sources else _load(request, host))
        _sources.add(source)
    return _handlers[key]


def _load(request: Run, host: ChildHost) -> Handler:
    """Returns the first handler of a module, whose import may take long and change the logging."""
    began, modules = time.monotonic(), len(sys.modules)
    with _reporting_progress(host, for_s=START_S_MAX + host.child_hooks.setup.lifespan_s_max):
        try:
            with own_files.importing():
                preload.run()
                handler = _import_handler(request.target, request.job.kind, request.app)
                if host.child_hooks.pending:
                    _import_hooks(host)
        finally:
            if len(sys.modules) != modules:
                exit_guard.protect_parent()
                buffered_files.find(frozen=False)
            host.logs.program_imported()
        if host.child_hooks.pending:
            with own_files.importing():  # A lifespan hook may add a log handler.
                _start_hooks(host)
    host.send(Loaded(time.monotonic() - began))
    return handler


def _import_hooks(host: ChildHost) -> None:
    try:
        host.child_hooks.load(_load_module)
    except BaseException as error:
        message = f"The hooks cannot be loaded in a child process: {transitions.describe_error(error)}"
        host.logs.program_imported()
        if not ports.to_report(error):
            log.exception("a hook failed", error=message)
        raise HooksFailed(message) from None


def _start_hooks(host: ChildHost) -> None:
    started = False

    def on_timeout(message: str) -> None:
        # The main thread is stuck in the hook.
        flush.flush()
        if not started:
            host.send_last(not_started(message))
        os._exit(1)

    try:
        host.child_hooks.start(on_timeout=on_timeout)
    except SettingsError as error:
        raise HooksFailed(str(error)) from None
    finally:
        started = True


@contextmanager
def _reporting_progress(host: ChildHost, *, for_s: float) -> Iterator[None]:
    """Keeps the job's lease alive during a slow import or start, for a limited time."""
    loaded = threading.Event()

    def report() -> None:
        for _ in range(round(for_s / MOVES_S)):
            host.progressed(None)
            if loaded.wait(MOVES_S):
                return

    threading.Thread(target=report, name="rota-loading", daemon=True).start()
    try:
        yield
    finally:
        loaded.set()


@cache
def _load_module(module: ModulePath) -> dict[str, Any]:
    """Imports a module once, and returns its variables."""
    preload.run()
    if module.main_path is None:
        return vars(importlib.import_module(module.name))
    # Like multiprocessing, run the main file under another name, so that its `if __name__` block is skipped.
    variables = runpy.run_path(module.main_path, run_name=CHILD_MAIN)
    # runpy removes its module again, but the string annotations of a class are resolved in `sys.modules`.
    sys.modules[CHILD_MAIN] = ModuleType(CHILD_MAIN)
    vars(sys.modules[CHILD_MAIN]).update(variables)
    return variables


def _import_handler(target: HandlerPath, kind: str, app: int) -> Handler:
    if target.main_path is not None:
        found: Any = SimpleNamespace(**_load_module(ModulePath(target.module, target.main_path)))
    else:
        found = importlib.import_module(target.module)
    if target.declared_in is not None:
        _load_module(target.declared_in)
        handler: Handler = getattr(found, target.name)._handlers[kind]
        return replace(handler, in_child=True)
    found = find_handler(found, target.name, kind=kind)
    payload_type = getattr(found, PAYLOAD_TYPE, Any)
    declared = payload_type.function if isinstance(payload_type, Arguments) else found
    name = getattr(found, FORMER).name if hasattr(found, FORMER) else kind
    registry = registry_of(declared, kind=name, fingerprint=app)
    settings = KindSettings(name=kind, isolation="process", payload_type=payload_type)
    return make_handler(found, registry=registry, kind=settings, inject=injected)
