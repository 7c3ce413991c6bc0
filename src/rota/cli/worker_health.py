"""The readiness of `rota worker`: of one worker process, and of a supervisor and its processes together."""

import asyncio
import contextlib
import json
import os
import time
from collections.abc import Callable
from typing import Final

from rota.app import App
from rota.cli.each_database import covered
from rota.cli.health import ServiceHealth
from rota.io.health.database import DatabaseHealth
from rota.io.health.state import DRAINING, READY, STARTING, Unready
from rota.io.postgres import migrate
from rota.io.process.supervision import ports
from rota.io.process.supervision.supervisor import (
    PORT_IN_USE,
    PORTS_OPTION,
    READY_OPTION,
    RECYCLING,
    RESTARTING,
    RETIRING,
    Command,
    ProcessTree,
)
from rota.settings.databases import EMBEDDED
from rota.worker.io.worker import Worker

SOCKET_OPTION: Final = "--health-socket"


class WorkerHealth:
    """Connects a worker to the probes of its own process, or to those of its supervisor.

    A recycled worker stays ready while it restarts. Otherwise a service would leave its load balancer every few
    thousand jobs.

    Args:
        service: The probes of this process.
        ready_to: The pipe to the supervisor, if there is one.
        restart_s: If this process replaces a recycled one, how long it counts as ready while it starts.
    """

    def __init__(self, service: ServiceHealth, *, ready_to: int | None = None, restart_s: float = 0.0) -> None:
        self.service = service
        self._pipe = ready_to
        self._restarts_until = time.monotonic() + restart_s
        self._reported: str | None = None
        service.unready = self._unless_restarting(lambda: STARTING)
        if ready_to is not None:
            os.set_inheritable(ready_to, False)
            os.set_blocking(ready_to, False)

    @property
    def descriptors(self) -> list[int]:
        """The file descriptors that a fork of this process must close."""
        return [] if self._pipe is None else [self._pipe]

    def follow(self, worker: Worker) -> None:
        """Takes the readiness from this worker."""
        self.service.unready = self._unless_restarting(lambda: worker.unready)
        worker._on_readiness_change = lambda: self._report(worker.unready or READY)
        if self._pipe is not None:
            worker._ask_for_replacement = self._ask_for_replacement

    def report_port(self, error: BaseException) -> bool:
        """Asks the supervisor for another start if a port in use has caused this error. Returns whether it did."""
        if port := ports.to_report(error):
            self._report(f"{PORT_IN_USE}{port}")
        return bool(port)

    def hand_over(self) -> list[str]:
        """Prepares for a restart of this process, and returns the options that the new one needs."""
        options = []
        if self._pipe is not None:
            self._report(RESTARTING)
            options.append((READY_OPTION, self._pipe))
        if (descriptor := self.service.detach()) is not None:
            options.append((SOCKET_OPTION, descriptor))
        for _, descriptor in options:
            os.set_inheritable(descriptor, True)
        decided = [PORTS_OPTION, json.dumps(ports.redirected)] if ports.redirected else []
        return [f"{option}={descriptor}" for option, descriptor in options] + decided

    def _ask_for_replacement(self, recycled: bool) -> None:
        for port in ports.redirected:
            ports.release(port)
        self._report(RECYCLING if recycled else RETIRING)

    def _unless_restarting(self, source: Unready) -> Unready:
        def unready() -> str | None:
            cause = source()
            return None if cause == STARTING and time.monotonic() < self._restarts_until else cause

        return unready

    def _report(self, status: str) -> None:
        if self._pipe is not None and status not in (self._reported, STARTING):
            self._reported = status
            with contextlib.suppress(OSError):
                os.write(self._pipe, f"{status}\n".encode())


def follow_tree(health: ServiceHealth, tree: ProcessTree, app: App) -> None:
    """Makes a supervisor ready while one of its workers is. With a health port, it starts none without its database."""
    apps: dict[str | None, App] = {name: app.on(name) for name in covered(app.settings)} or {app.settings.database: app}
    databases = {name: DatabaseHealth() for name in apps}

    def unready() -> str | None:
        if tree.stopping:
            return DRAINING
        statuses = tree.statuses
        causes = [*statuses, *(database.cause for database in databases.values())]
        return None if READY in statuses else next(filter(None, causes), STARTING)

    health.unready = unready
    health.watch_loop()
    waits = {
        name: _database_wait(databases[name], each, has_workers=lambda: len(apps) > 1 or bool(tree.pids))
        for name, each in apps.items()
        # The workers start an embedded database themselves.
        if health.has_port and not each.settings.require_dsn().startswith(EMBEDDED)
    }

    async def before_start(command: Command, stopping: asyncio.Event) -> bool:
        wait = waits.get(command.environ.get("ROTA_DATABASE"))
        return wait is None or await wait(stopping)

    tree.before_start = before_start


def _database_wait(
    database: DatabaseHealth, app: App, *, has_workers: Callable[[], bool]
) -> Callable[[asyncio.Event], asyncio.Task[bool]]:
    """Returns a function that waits for the database. Concurrent calls share one wait, and so its one log line."""
    waiting: asyncio.Task[bool] | None = None

    async def wait(stopping: asyncio.Event) -> bool:
        try:
            return await database.wait(lambda: migrate.require_current(app.target), stopping)
        except Exception:
            if not has_workers():
                raise
            # An error here would kill the running workers. The new process gets the same one, and reports it.
            return True

    def shared(stopping: asyncio.Event) -> asyncio.Task[bool]:
        nonlocal waiting
        if waiting is None or waiting.done():
            waiting = asyncio.create_task(wait(stopping))
        return waiting

    return shared
