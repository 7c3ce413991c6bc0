"""The kinds that an app declares, as far as building jobs and reading results need them. It needs no settings."""

import inspect
import sys
import zlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from types import FunctionType
from typing import Any, Final, NamedTuple, NoReturn

from rota.errors import EnqueueError, PayloadError, SettingsError
from rota.queue.job import JobRow, NewJob
from rota.queue.new_job import KindRules
from rota.queue.payloads.codec import encode
from rota.queue.payloads.losses import Unrestored
from rota.queue.payloads.noted import decoder, json_values, note_of, noted, standard_values
from rota.queue.payloads.payload_type import PayloadType
lazy from rota.queue.payloads.signatures import Signature
lazy from rota.queue.recorded_calls import ChangedTask

_REGISTRATIONS: Final = "__rota_registrations__"
"""The attribute through which a child process or another app finds the registries of a function."""
_UNTYPED: Final = decoder(Any)


class Registry:
    """Resolves what a program passes as a kind. Each app has one, which its handlers share.

    Attributes:
        result_decoders: The decoder of each kind whose results have a declared type.
        formers: The options of each task that has `aliases` or `upgrade`, by its current name.
        check_tenant: Raises `EnqueueError` if a tenant lives in another database than the running job.
        app_of: Returns the app of a kind, for `ctx.app`.
        fingerprint: Distinguishes the apps of a program, and is the same in each of its processes.
    """

    def __init__(self) -> None:
        self._rules: dict[object, KindRules] = {}
        self._aliases: dict[str, KindRules] = {}
        self._task_of_alias: dict[str, str] = {}
        self.result_decoders: dict[str, Callable[[str], Any]] = {}
        self.formers: dict[str, ChangedTask] = {}
        self.check_tenant: Callable[[str], None] = lambda _tenant: None
        self.app_of: Callable[[str], Any] = _no_app
        self.fingerprint = 0
        self._foreign: dict[str, Callable[[], Signature]] = {}

    def add(self, function: Callable[..., Any], rules: KindRules) -> None:
        """Registers a kind and its handler."""
        self._rules[rules.name] = self._rules[function] = rules
        self.fingerprint += zlib.crc32(f"{rules.name} {getattr(function, '__name__', '')}".encode())
        self.mark(function, rules.name)

    def add_alias(self, rules: KindRules, *, of: str) -> None:
        """Registers a former name of a task."""
        self._aliases[rules.name] = rules
        self._task_of_alias[rules.name] = of

    def task_of(self, kind: str) -> str:
        """Returns the current name of the task that runs the jobs of a kind."""
        return self._task_of_alias.get(kind, kind)

    def mark(self, function: Callable[..., Any], name: str) -> None:
        """Makes a function stand for a kind. So does a wrapper that copies its attributes."""
        added = _Registration(self, self._rules[name], function if inspect.ismethod(function) else None)
        # A bound method exposes the attributes of its function, but they cannot be set on the method.
        owner = getattr(function, "__func__", function)
        with suppress(AttributeError, TypeError):
            setattr(owner, _REGISTRATIONS, (added, *getattr(owner, _REGISTRATIONS, ())))

    def find(self, function: object) -> KindRules | None:
        """Returns the kind of one of this app's handlers or tasks, or None for anything else."""
        if not callable(function):
            return None
        return self._rules.get(function) or next(
            (r.rules for r in _registrations(function) if r.registry is self), None
        )

    def rules_of(self, kind: object, *, any_app: bool = False) -> KindRules:
        """Returns the kind for a name, which may be another program's, or for a handler or task.

        Args:
            any_app: Also accepts the handlers of other apps.

        Raises:
            EnqueueError: The function is not a handler, or it is unclear which kind it stands for.
        """
        if isinstance(kind, str):
            return self._rules.get(kind) or self._aliases.get(kind) or KindRules(kind)
        if rules := self.find(kind):
            return rules
        others = {each.registry: each.rules for each in reversed(_registrations(kind)) if any_app}
        names = sorted({rules.name for rules in others.values()})
        if len(names) == 1:
            return others.popitem()[1]
        shown = getattr(kind, "__name__", repr(kind))
        if names:
            raise EnqueueError(f"Several apps register {shown}, as {' and '.join(names)}. Pass the task's name.")
        raise EnqueueError(f"{shown} is not a task of this app. Decorate it with @app.task, or pass a task's name.")

    def resolve(self, target: object, *, any_app: bool = False) -> KindRules | NewJob:
        """Converts the first argument of an enqueue to that of `build_job`. Raises the errors of `rules_of`."""
        # A bulk enqueue calls this for each job, so the usual targets take no further call.
        if type(target) is str:
            return self._rules.get(target) or self._aliases.get(target) or KindRules(target)
        if type(target) is FunctionType and (rules := self._rules.get(target)):
            return rules
        if isinstance(target, NewJob):
            return target
        if getattr(target, "__rota_options__", None):
            raise EnqueueError(
                "The options of using() apply only to the task's own methods: pass task.using(…).new(…)."
            )
        return self.rules_of(target, any_app=any_app)

    def payload_type(self, kind: str) -> PayloadType | None:
        """Returns the payload type of a kind's handler, or None for another program's kind."""
        return self.rules_of(kind).payload_type()

    def describe(self, kind: str, signature: Callable[[], Signature]) -> None:
        """Gives a kind the parameters of the Django or Celery task that its handler runs."""
        self._foreign[kind] = cache(signature)

    def signatures(self, tasks: Sequence[object] = ()) -> dict[str, Signature]:
        """Returns the parameters of these tasks, or of all, by kind. It leaves out those of other programs."""
        found = {}
        for task in tasks or [name for name in list(self._rules) if isinstance(name, str)]:
            rules = self.rules_of(task, any_app=True)
            if rules.name in self._foreign:
                found[rules.name] = self._foreign[rules.name]()
            elif rules.name not in self._aliases and (payload_type := rules.payload_type()) is not None:
                found[rules.name] = payload_type.signature
        return found

    def decode_result(self, kind: str, text: str) -> Any:
        """Decodes a stored result: for a task as its return type, and for another program's without its classes."""
        untyped = _UNTYPED if kind in self._rules else standard_values
        return self.result_decoders.get(kind, untyped)(text)

    def result_in_status(self, job: JobRow) -> Any:
        """Decodes a job's result for a status, which must stay readable and have a JSON form whatever that is."""
        if job.result is None:
            return None
        text = noted(job.result, job._result_notes)
        try:
            result = self.decode_result(job.kind, text)
            if note_of(text).is_new:
                encode(result, bytes_max=sys.maxsize)  # This uses each part.
        except PayloadError as error:
            return Unrestored(f"The result of job {job.id} cannot be restored. {error}", json_values(text))
        return result


def _no_app(kind: str) -> NoReturn:
    raise SettingsError(
        f"Task {kind!r} has no app in this process. For a child process, declare it at the top level of a module."
    )


class _Registration(NamedTuple):
    registry: Registry
    rules: KindRules
    method: object


def _registrations(function: object) -> list[_Registration]:
    """Returns the newest first. Those of a method count only for the same object."""
    return [each for each in getattr(function, _REGISTRATIONS, ()) if each.method in (None, function)]


def registry_of(function: object, *, kind: str, fingerprint: int) -> Registry:
    """Returns the registry of a function in a child process, which may have imported only a part of the program."""
    found = [each.registry for each in _registrations(function) if each.rules.name == kind] or [Registry()]
    return next((each for each in found if each.fingerprint == fingerprint), found[0])


def kind_of(kind: object, registry: Registry | None = None) -> str:
    """Returns the name of a kind, given as a name or as a handler of any app. Those of `registry` come first."""
    return (registry or Registry()).rules_of(kind, any_app=True).name
