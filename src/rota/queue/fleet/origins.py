"""Where a worker's app and tasks come from, which tells two programs apart that have a task of the same name."""

from collections.abc import Iterator, Sequence
from datetime import datetime

from msgspec import Struct

from rota.model.ids import Holder


class Module(Struct, frozen=True):
    """A module of a worker's program.

    Attributes:
        name: The name under which it was imported.
        path: The folders and the stem of its file, joined by dots. It is empty if there is no file.
        tasks: The tasks that it declares.
    """

    name: str
    path: str = ""
    tasks: tuple[str, ...] = ()

    def is_same(self, other: Module) -> bool:
        """Returns whether the names agree, or differ only because one was imported from inside its package."""
        short, long = sorted((self, other), key=lambda module: len(module.name))
        return short.name == long.name or f".{short.path}".endswith(f".{long.name}")


class Origins(Struct, frozen=True):
    """The column `servers.origins`.

    Attributes:
        app: The modules that have the app in a variable. Workers with one in common have the same app.
        modules: The modules that declare tasks.
    """

    app: tuple[Module, ...]
    modules: tuple[Module, ...]

    def has_app(self, app: Sequence[Module]) -> bool:
        """Returns whether `app` describes the same app."""
        return any(one.is_same(another) for one in self.app for another in app)


class LiveWorker(Struct, frozen=True):
    """A row of origins.sql."""

    holder: Holder
    seen_at: datetime
    draining: bool
    origins: Origins


class Clash(Struct, frozen=True):
    """A task that a worker of another program declares too, and its module in each program."""

    task: str
    own_module: str
    other_module: str
    worker: LiveWorker


def clashes(own: Origins, live: Sequence[LiveWorker]) -> Iterator[Clash]:
    """Yields the tasks of a starting worker that a live one declares in another module and in another app.

    A draining worker claims no jobs, so it is no obstacle. Nor is a task that the app's own workers have already,
    because a supervisor that cannot replace one process stops the others.
    """
    same = [worker for worker in live if own.has_app(worker.origins.app)]
    established = {task for worker in same for module in worker.origins.modules for task in module.tasks}
    new = {task: module for module in own.modules for task in module.tasks if task not in established}
    for worker in live:
        for module in () if worker.draining else worker.origins.modules:
            for task in module.tasks:
                if task in new and not module.is_same(new[task]):
                    yield Clash(task, new[task].name, module.name, worker)
