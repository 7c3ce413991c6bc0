"""Importing this module declares the tasks of a Celery app as kinds of a `rota.App`.

The command names the Celery app in the environment, so that a child process that is not forked can repeat the import.
"""

import json
import os
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from celery import Celery
from celery.utils.nodenames import default_nodename, host_format, worker_direct

from rota.app import App
from rota.contrib.celery import settings, versions
from rota.contrib.celery.address import place_of
from rota.contrib.celery.broker import Broker, broker_of, uses_django
from rota.contrib.celery.messages import ID, Call, queue_name
from rota.contrib.celery.worker import chart, lifespan, running
from rota.contrib.celery.worker.node import Node
from rota.contrib.celery_app import VARIABLE
from rota.errors import SettingsError
from rota.formats.dsn import DsnError
from rota.io.host import cpu_count
from rota.io.importing import import_app, program_errors
from rota.io.logs.log import get_logger
from rota.io.process.forks.live_objects import instances_of
from rota.queue.arguments.metadata import metadata_of
from rota.queue.declarations.queues import ALL_ROLES, WEBHOOK_QUEUE, roles_of
from rota.queue.job import ClaimedJob
from rota.settings import Settings
from rota.settings.loading import sources
from rota.tasks.io.foreign_tasks import celery_signature
from rota.worker.claiming.budget import concurrency_of
from rota.worker.handlers.handler import CANCEL_SIGNAL, CANNOT_REPORT, FAILS_ON_CRASH, IS_TASK, PREFORK
from rota.worker.io.children.child_host import ChildHost
from rota.worker.io.execution.ctx.context import Context

log = get_logger("rota.worker")


def run_task(ctx: Context, call: Call) -> Any:
    """The handler of all Celery tasks."""
    assert isinstance(ctx._host, ChildHost), "the kinds have process isolation"
    with ctx._host.interruptible():
        return running.run(node, ctx, call)


def _cancel_signal(job: ClaimedJob) -> int:
    return node.terminate_signal(metadata_of(job.trace).get(ID) or str(job.id))


vars(run_task).update(dict.fromkeys((IS_TASK, CANNOT_REPORT, PREFORK), True))
setattr(run_task, CANCEL_SIGNAL, _cancel_signal)


def celery_signals() -> Iterator[None]:
    """The lifespan hook. Only a child process runs it in its main thread."""
    if threading.current_thread() is threading.main_thread():
        yield from lifespan.of_child(node)
    else:
        log.info("Celery tasks are served", queues=", ".join(app.settings.queue or app.settings.role))
        yield from lifespan.of_worker(node, app.settings.queue, served=roles_of(app.settings))


def _load(name: str, is_worker: bool, flags: Mapping[str, Any], options: Mapping[str, Any]) -> tuple[Node, App]:
    versions.check(versions.OF_WORKERS)
    celery = import_app(name, Celery)
    with program_errors(name):
        celery.set_default()
        celery.loader.init_worker()
        for module in options.get("include", ()):
            celery.loader.import_task_module(module)
        settings.apply_flags(celery, options)
        celery.finalize()
    settings.check(celery)
    broker = broker_of(celery.connection_for_read())
    app = _rota_app(broker, is_worker=is_worker).override(**flags, stop_grace_s=chart.stop_grace_s())
    if ALL_ROLES not in app.settings.role and (names := chart.queues(celery, app.settings)):
        slots = concurrency_of(roles_of(app.settings), app.settings)
        app.override(role=(ALL_ROLES,), queue=tuple(names), concurrency=slots)
    concurrency = app.settings.concurrency or settings.worker_settings(celery)["concurrency"] or cpu_count()
    node, queues = Node(celery, broker, _node_name(options.get("hostname")), concurrency), celery.amqp.queues
    if app.settings.queue:
        # `select` alone would refuse a queue that Celery does not know, such as that of a Rota task.
        queues.select(list(queues))
        queues.deselect([name for name in queues if name not in app.settings.queue])
    if celery.conf.worker_direct:
        queues.select_add(worker_direct(node.hostname))
    if is_worker:
        options = {**options, "queues": list(app.settings.queue), "concurrency": concurrency, "hostname": node.hostname}
        lifespan.before_fork(node, options, log_level=app.settings.log_level)
    # A receiver may have added queues. Before Celery 5.7, routing the tasks below would add theirs too.
    selected = list(celery.amqp.queues.consume_from)
    for kind, task in list(celery.tasks.items()):
        app.job(kind, **settings.kind_options(task))(run_task)
        app._registry.describe(kind, partial(celery_signature, task))
    setattr(run_task, FAILS_ON_CRASH, {kind for kind, task in celery.tasks.items() if settings.retries_crash(task)})
    app.lifespan(celery_signals)
    given, usual = sources().keys() | app._flags.keys(), Settings()
    defaults = {
        setting: value
        for setting, value in settings.worker_settings(celery).items()
        if setting not in given and getattr(app.settings, setting) == getattr(usual, setting)
    }
    app._uncompared_settings = set(defaults)
    app._ordered_queues = settings.queue_order(celery) is not None
    app.override(**defaults, queue=_queues(celery, app, selected, options.get("exclude_queues", ())))
    if is_worker:
        own = [handler.kind.queue for handler in app._handlers.values() if handler.function is not run_task]
        settings.check_queues(celery, roles_of(app.settings), others=own)
        settings.check_strategies(celery, roles_of(app.settings))
    return node, app


def _node_name(given: str | None) -> str:
    try:
        return str(host_format(default_nodename(given)))
    except ValueError as error:
        raise SettingsError(f"Invalid --hostname {given!r}: {error}") from None


def _rota_app(broker: Broker, *, is_worker: bool) -> App:
    """Returns the app with the program's own Rota tasks, if there is one, so that they run in the same worker."""
    others = []
    if broker.options.app is None:
        others = [one for one in instances_of(App) if vars(one).get("_functions")]
        if uses_django():
            from rota.contrib.django import conf, project  # noqa: PLC0415 - needs Django

            others = [project.project_app()] if conf.is_installed() else others
    if broker.address.schema is not None:
        # A Django project without Rota tasks may well use the broker of another service.
        others = [one for one in others if one._functions or _share_database(one, broker.app)]
    if len(others) > 1 or (is_worker and others and not _share_database(others[0], broker.app)):
        raise SettingsError(
            "This program has several rota.App objects, or one with another database than Celery's tasks are sent to. "
            'Name the one to use for both, with the URL rota://: broker_transport_options = {"app": "shop.jobs:app"}.'
        )
    if is_worker and len(broker.app.settings.databases) > 1 and broker.app.settings.database is None:
        raise SettingsError("A Celery app uses one of the databases. Set ROTA_DATABASE for its senders and workers.")
    return others[0] if others else broker.app


def _share_database(*apps: App) -> bool:
    if len({(one.settings.dsn or one.settings.fallback_dsn, one.settings.schema) for one in apps}) == 1:
        return True
    with suppress(SettingsError, DsnError):  # An app has no valid database.
        return place_of(apps[0].target) == place_of(apps[1].target)
    return False


def _queues(celery: Any, app: App, selected: Sequence[str], excluded: Sequence[str]) -> tuple[str, ...] | None:
    """Returns the queues to serve. By default, they are Celery's `task_queues` and the roles of Rota's own tasks."""

    def resolved(names: Sequence[str]) -> list[str]:
        return [queue_name(getattr(celery.amqp.queues.aliases.get(one), "name", one)) for one in names]

    if app.settings.queue:
        names = [*app.settings.queue, *selected]
    elif ALL_ROLES in app.settings.role:
        own = [handler.kind.queue for handler in app._handlers.values() if handler.function is not run_task]
        names = [*selected, *chart.queues(celery, app.settings), *own, WEBHOOK_QUEUE]
    elif excluded:
        raise SettingsError("--exclude-queues cannot be combined with --role. Name the queues with -Q.")
    else:
        return None
    names = (settings.queue_order(celery) or list)(names)
    if not (served := [one for one in resolved(names) if one not in resolved(excluded)]):
        raise SettingsError("--exclude-queues leaves this worker no queue. Name another one with -Q.")
    return tuple(dict.fromkeys(served))


node, app = _load(*json.loads(os.environ[VARIABLE]))
