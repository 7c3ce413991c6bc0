"""Builds the worker of an app from its handlers, its settings and its clients."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Protocol

from rota import settings as settings_module
from rota.app import ignored
from rota.app.compute_clients import ComputeClients
from rota.app.declarations import Declarations
from rota.app.origins import origins_of
from rota.errors import SettingsError
from rota.interfaces.commands import ExecServers
from rota.interfaces.sessions import Sessions
from rota.io.postgres.database import Target, keep_no_idle_connection
from rota.model.metrics import ExecStats
from rota.objects.store import ObjectStore
from rota.queue.declarations.queues import WEBHOOK_QUEUE, roles_of
from rota.queue.fleet.declared_kinds import DeclaredKind, declared_kinds
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.retention.periods import given_s
from rota.runners.journal.io.from_settings import journal_store_of
from rota.settings import Settings, django_setting
from rota.settings.shared import shared_values
from rota.webhooks.io.kind import WebhookKind
from rota.worker.claiming.budget import concurrency_of
from rota.worker.claiming.overtaking import ExecShare
from rota.worker.completions.time_limit import with_recovery_time
from rota.worker.handlers.handler import FORMER, Handler
from rota.worker.io.children.pooling import in_children, variable_of
from rota.worker.io.consumer import Consumer, WorkerHandle
from rota.worker.io.journals import Journals
from rota.worker.io.pruner import WORKER_PERIODS
from rota.worker.io.worker import Worker, WorkerOptions
from rota.worker.recycling import RecycleLimits
lazy from rota.runners.journal.io.worker import WorkerJournals
lazy from rota.runners.local.io.from_settings import local_journals_of


class _Clients(Protocol):
    """The connections of `App` that a worker uses."""

    @property
    def target(self) -> Target: ...
    @property
    def _exec_servers(self) -> ExecServers: ...
    @property
    def _sessions(self) -> Sessions: ...
    @property
    def _compute(self) -> ComputeClients: ...


def new_worker(
    app: Declarations,
    *,
    clients: _Clients,
    ends_process: bool,
    metering: StatsRecorder | None,
    consumer: Consumer | None = None,
) -> Worker:
    """Returns a worker for the app's database. `App.worker` describes the options."""
    settings = app.settings
    if ends_process:
        keep_no_idle_connection()
    if not ends_process and consumer is None:
        ignored.log_sources(app)  # A command logs them itself, before it passes some on as variables.
    if consumer is None:
        ignored.log_ignored(app)
    # A consumer delivers webhooks whatever its queues. With theirs among them, it would claim that queue's tasks too.
    webhook_settings = replace(settings, queue=(WEBHOOK_QUEUE,)) if consumer else settings
    worker = Worker(
        _handlers_of(app),
        target=replace(clients.target, application="rota worker"),
        options=WorkerOptions(
            poll_s=settings.poll_s,
            stop_grace_s=settings.stop_grace_s,
            periods_s={name: given_s(getattr(settings, name)) for name in WORKER_PERIODS},
            all_kinds=tuple(handler.kind for handler in app._handlers.values()),
            hides_fields=bool(settings.console_hidden_fields),
            job_pool_size=settings.job_pool_size,
            cancel_grace_s=settings.cancel_grace_s,
            ends_process=ends_process,
            metering=metering,
            role=", ".join(roles_of(settings)),
            served=app._served(),
            settings=shared_values(settings),
            uncompared_settings=tuple(sorted(app._uncompared_settings)),
            passes=app._passes,
            hooks=app._hooks,
            lifespan_timeout_s=settings.lifespan_timeout_s,
            recycle=RecycleLimits(settings.max_jobs_per_worker, settings.max_memory_per_worker_mib),
            recycle_children=RecycleLimits(settings.max_jobs_per_child, settings.max_memory_per_child_mib),
            concurrency=concurrency_of(roles_of(settings), settings),
            fork=settings.fork,
            process_pool=settings.pool == "process",
            prefetch=settings.prefetch,
            declared=_declared_by(app),
            origins=None if consumer else origins_of(app),
            consumer=consumer,
            exec_machines=partial(_exec_machines, clients._compute),
        ),
        commands=lambda: clients._exec_servers,
        sessions=lambda: clients._sessions,
        built_in=None if settings_module.WEBHOOK_KIND in app._handlers else WebhookKind.of(webhook_settings),
        journals=_journals_of(settings, has_own_sessions=clients._compute.sessions.replacement is not None),
    )
    if metering is not None:
        # A handler may use exec servers although its kind declares no services.
        metering.exec_stats = lambda: _exec_stats(clients._compute, worker._loop)
    _bind_to_exec_servers(app, clients, worker)
    return worker


def update_worker(worker: WorkerHandle, app: Declarations) -> None:
    """Gives a consumer's worker the queues and the tasks of another app."""
    worker.serve(_handlers_of(app), app._served(), _declared_by(app))


def _handlers_of(app: Declarations) -> dict[str, Handler]:
    handlers = in_children(app._taken(), app=app) if app.settings.pool == "process" else app._taken()
    with_former = {name for name, handler in handlers.items() if hasattr(handler.function, FORMER)}
    if included := (app._blueprint_kinds & handlers.keys()) | with_former:
        # A blueprint's module does not import the app, which its tasks need in a child process to enqueue. Nor does
        # that of a function which gets its `upgrade` elsewhere.
        with suppress(SettingsError):
            # A main file may create the app under its guard, or be unsafe to run twice.
            if (app_at := variable_of(app))[0] != "__main__":
                handlers |= {name: replace(handlers[name], app_at=app_at) for name in included}
    return {name: with_recovery_time(handler, app.settings.recovery_s) for name, handler in handlers.items()}


def _declared_by(app: Declarations) -> Mapping[str, DeclaredKind]:
    kinds = [handler.kind for handler in app._handlers.values()]
    signatures = {kind: one.as_json() for kind, one in app._registry.signatures().items()}
    table = app._settings_with_aliases().roles
    return declared_kinds(kinds, table=table, time_zone=django_setting.time_zone(), signatures=signatures)


def _exec_stats(compute: ComputeClients, loop: asyncio.AbstractEventLoop | None) -> ExecStats | None:
    servers = compute.exec_servers.replacement or (None if loop is None else compute.exec_servers.own.of(loop))
    return None if servers is None else servers.tally()


def _exec_machines(compute: ComputeClients) -> tuple[str, ...]:
    """Returns the names of the exec servers that this process is connected to, in any of its event loops."""
    names = set[str]()
    for client in (compute.exec_servers.replacement, *compute.exec_servers.own.instances()):
        # The object that was passed to `use_exec_servers` need not have this method.
        names.update(getattr(client, "machines", list)())
    return tuple(sorted(names))


def _bind_to_exec_servers(app: Declarations, clients: _Clients, worker: Worker) -> None:
    """Limits the claims of kinds that need exec servers to this worker's share of the servers' slots."""
    services = {name: handler.kind.exec for name, handler in app._handlers.items() if handler.kind.exec}
    if not services:
        return
    if clients._compute.exec_servers.replacement is None:
        # Only to report invalid settings early. The worker's event loop, which may not run yet, gets its own
        # client.
        clients._compute.new_exec_servers()

    def room(kind: str, running: Mapping[str, int]) -> int:
        servers = clients._exec_servers
        servers.watch(worker._look_again)
        return servers.room(kind, services=services, running=running)

    def waiting() -> set[str]:
        # The object that was passed to `use_exec_servers` need not have this method.
        return set(getattr(clients._exec_servers, "waiting_jobs", set)())

    for name in services:
        worker._allow(name, ExecShare(name, worker.running, partial(room, name), waiting))
    worker._report_capacity(lambda: clients._exec_servers.standing(services))


def _journals_of(settings: Settings, *, has_own_sessions: bool) -> Journals:
    opens_workspaces = has_own_sessions or settings.gateway_url is not None or settings.compute_mode != "runners"
    return WorkerJournals(lambda: _journal_store_of(settings) if opens_workspaces else None)


def _journal_store_of(settings: Settings) -> ObjectStore | None:
    if settings.objects is None and settings.compute_mode != "runners":
        return local_journals_of(settings)
    return journal_store_of(settings)
