"""`Blueprint`: tasks and schedules that are declared without an app, and copied to each app that includes them."""

from collections.abc import Callable, Mapping
from typing import Any

from rota.app.declarations import BaseBlueprint, Declarations, KindOrHandler
from rota.errors import EnqueueError, SettingsError
from rota.queue.declarations.registry import kind_of
from rota.queue.failures import JobFailure
from rota.tasks.io.task import MakeTask, Task, check_takes, introduce
from rota.worker.io.execution.current import CURRENT
lazy from rota.queue.periodic import Declared


class Blueprint(BaseBlueprint):
    """Tasks and schedules that are declared without an app. `App.include` adds them to one.

    ```python
    blueprint = rota.Blueprint()


    @blueprint.task(max_tries=5)
    def send_welcome(user_id: int) -> None: ...


    app.include(blueprint)
    ```

    The decorators are those of `App`. See docs/guide/tasks.md#tasks-in-several-modules.

    Args:
        qualified_names: Puts the module before the function's name in a task's default name, as in `App`.
    """

    def __init__(self, *, qualified_names: bool = False) -> None:
        super().__init__()
        self._qualified_names = qualified_names
        self._registry.app_of = self._app_for
        self._has_short_names = False
        self._changes: list[Callable[[Declarations], object]] = []
        self._apps: list[Declarations] = []
        self._default_app: Declarations | None = None

    def _add_app(self, app: Declarations, *, default: bool) -> None:
        if app not in self._apps:
            for change in self._changes:
                change(app)
            self._apps.append(app)
        if default:
            self._default_app = app

    def _in_each_app(self, change: Callable[[Declarations], object]) -> None:
        """Repeats a declaration in the apps that include the blueprint, and later in each new one."""
        self._changes.append(change)
        for app in self._apps:
            change(app)

    def _default_name(self, function: Callable[..., Any]) -> str:
        self._has_short_names = not self._qualified_names
        return super()._default_name(function)

    def _on_failure_kind(self, kind: str, handler: KindOrHandler | None) -> str | None:
        if isinstance(handler, Task):
            # It may belong to another blueprint.
            check_takes(handler, JobFailure, use=f"the on_failure of {kind!r}")
            handler = kind_of(handler)
        return super()._on_failure_kind(kind, handler)

    def _job_added(self, kind: str, options: Mapping[str, Any]) -> None:
        function, checked = self._functions[kind]
        if "on_failure" in options:
            options = {**options, "on_failure": checked["on_failure"]}

        def add(app: Declarations) -> None:
            if app._qualified_names and self._has_short_names:
                raise SettingsError(
                    f"The app has qualified_names=True, but the blueprint of task {kind!r} does not, so its tasks "
                    "would get other names than with @app.task. Use rota.Blueprint(qualified_names=True)."
                )
            app.job(kind, **options)(function)
            app._blueprint_kinds.add(kind)

        self._in_each_app(add)

    def _task(self, function: Any, name: object, options: Mapping[str, Any], make: MakeTask) -> Task[..., Any]:
        task = super()._task(function, name, options, make)
        task._app = _AppOfTask(self, task.name)
        self._in_each_app(lambda app: introduce(task, app._registry))
        return task

    def _add_pass(self, kind: str, declared: Declared, line_without_zone: str | None) -> None:
        super()._add_pass(kind, declared, line_without_zone)
        self._in_each_app(lambda app: app._add_pass(kind, declared, line_without_zone))

    def _app_for(self, kind: str) -> Declarations:
        """Returns the app through which a task enqueues at this moment. It never guesses between databases."""
        apps = self._apps
        if not apps:
            raise EnqueueError(
                f"Task {kind!r} belongs to a blueprint that no app of this process includes. Call "
                "app.include(blueprint) first. For a child process, do so at the top level of a module, not a script."
            )
        if len(apps) == 1:
            return apps[0]
        running = None if (context := CURRENT.get()) is None else context._host.handler.registry
        apps = [app for app in apps if app._registry is running] or [app for app in apps if _test_queue(app)] or apps
        if self._default_app is not None and self._default_app in apps:
            return self._default_app
        if any(_destination(app) != _destination(apps[-1]) for app in apps[:-1]):
            raise EnqueueError(
                f"Task {kind!r} belongs to a blueprint that apps with different databases include. Choose one with "
                "app.include(blueprint, default=True), or enqueue with app.enqueue(task, {…})."
            )
        return apps[-1]


class _AppOfTask:
    """Stands in for the app of a blueprint's task, and looks it up for each call."""

    def __init__(self, blueprint: Blueprint, kind: str) -> None:
        self._blueprint = blueprint
        self._kind = kind

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            # Tools that inspect a task must not get an `EnqueueError`.
            raise AttributeError(name)
        return getattr(self._blueprint._app_for(self._kind), name)


def _test_queue(app: Declarations) -> object:
    return getattr(app, "_replacement", None)


def _destination(app: Declarations) -> object:
    """Returns a value that is equal for apps whose jobs go to the same queue."""
    settings = app.settings
    return _test_queue(app) or (settings.dsn, settings.schema, settings.databases, settings.database)
