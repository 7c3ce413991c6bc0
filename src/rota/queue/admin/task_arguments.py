"""Where the job of a Django or Celery task stores a named argument: under `kwargs`, or at a position in `args`."""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from inspect import Parameter
from typing import Any, Final

from rota.errors import SettingsError
from rota.queue.job import MESSAGE_KIND, JobRow
from rota.queue.monitor.search import ArgumentPaths, Path, SearchFilter
from rota.queue.payloads.codec import SEALED

_POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_VARIADIC: Final = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
_INSTEAD: Final = "Select its jobs by other conditions, such as metadata= or ids=."


@dataclass(frozen=True, slots=True)
class ForeignTask:
    """A task of Django or Celery.

    Attributes:
        name: Its name in its framework.
        kinds: The kinds of its jobs. A Django task has one for each backend and queue.
        parameters: The parameters of its function that a caller fills.
        is_celery: Whether it is Celery's, whose jobs do not always have their arguments as JSON.
    """

    name: str
    kinds: tuple[str, ...]
    parameters: Sequence[Parameter]
    is_celery: bool = False

    def paths(self, name: str) -> tuple[Path, ...]:
        """Returns the places in the payload that may hold an argument.

        Raises:
            SettingsError: The task takes no such argument.
        """
        positional = [one.name for one in self.parameters if one.kind in _POSITIONAL]
        if name in positional:
            return ("args", str(positional.index(name))), ("kwargs", name)
        if name not in self._names and not self._has(Parameter.VAR_KEYWORD):
            known = ", ".join(self._names) or "none"
            raise SettingsError(f"Invalid payload=: {self.name} has no argument {name!r}. Its arguments: {known}.")
        return (("kwargs", name),)

    def obstacles(self, name: str) -> dict[Path, str]:
        """Returns the fields which show that a job's argument cannot be compared, each with the reason."""
        found: dict[Path, str] = {}
        if name not in self._names and self._has(Parameter.VAR_POSITIONAL):
            first_unnamed = sum(one.kind in _POSITIONAL for one in self.parameters)
            found["args", str(first_unnamed)] = "has positional arguments that a function or decorator takes as *args"
        for path in self.paths(name) if self.is_celery else ():
            found[(f"{path[0]}repr",)] = "has arguments that are hidden, too large or not JSON"
            found[(*path, "__type__")] = "has it in Celery's own encoding, as for a UUID, a date or a Decimal"
        return found

    @property
    def _names(self) -> list[str]:
        return [one.name for one in self.parameters if one.kind not in _VARIADIC]

    def _has(self, kind: Any) -> bool:
        return any(one.kind is kind for one in self.parameters)


@dataclass(frozen=True, slots=True)
class Obstacle:
    """Jobs in which a condition on an argument cannot be checked. Leaving them out would give a wrong answer.

    Attributes:
        jobs: Selects such jobs among those that meet the other conditions.
        task: Their task's name.
        reasons: Why each of the filter's `any_of_paths` prevents the check.
    """

    jobs: SearchFilter
    task: str
    reasons: Mapping[Path, str]

    def error(self, job: JobRow) -> SettingsError:
        """Returns the error for one of these jobs."""
        payload = json.loads(job.payload or "{}")
        reasons = (reason for path, reason in self.reasons.items() if values_at(payload, path))
        reason = next(reasons, "has changed")
        return SettingsError(f"payload= cannot find the argument of {self.task}: job {job.id} {reason}. {_INSTEAD}")


def argument_paths(tasks: Iterable[ForeignTask], names: Sequence[str]) -> tuple[ArgumentPaths, ...]:
    """Returns the value of `SearchFilter.arguments` for conditions on these names."""
    return tuple(ArgumentPaths(task.kinds, (name,), task.paths(name)) for task in tasks for name in names)


def obstacles(tasks: Iterable[ForeignTask], wanted: SearchFilter) -> list[Obstacle]:
    """Returns the jobs that must not exist for the filter's conditions on the payload to be reliable."""
    found = []
    for task in tasks:
        reasons = {path: why for match in wanted.payload for path, why in task.obstacles(match.path[0]).items()}
        if reasons:
            jobs = replace(wanted, kinds=task.kinds, payload=(), arguments=(), any_of_paths=tuple(reasons))
            found.append(Obstacle(jobs, task.name, reasons))
    return found


def check_named_task(job: JobRow, wanted: SearchFilter) -> None:
    """Raises `SettingsError` if a job shows that a task's name stands for a Celery task, whose signature is needed."""
    payload = json.loads(job.payload or "{}")
    is_celery = bool(values_at(payload, (SEALED,))) and job.kind != MESSAGE_KIND
    if is_celery and not all(values_at(payload, match.path) for match in wanted.payload):
        raise SettingsError(
            f"payload= cannot find the arguments of the Celery task {job.kind} by its name. Pass the task itself."
        )


def values_at(document: Any, path: Path) -> list[Any]:
    """Returns the value at a path of a JSON document as a list, which is empty if there is none."""
    for key in path:
        if isinstance(document, list):
            document = {str(index): item for index, item in enumerate(document)}
        if not isinstance(document, dict) or key not in document:
            return []
        document = document[key]
    return [document]
