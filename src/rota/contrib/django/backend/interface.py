"""Imports Django's task interface from `django.tasks`, or from its backport `django_tasks`.

The backport is used before Django 6, and in a project that has it in INSTALLED_APPS.
"""

from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final

import django
from django.conf import settings

from rota.queue.payloads.scalars import to_builtin

_IS_BACKPORT: Final = django.VERSION < (6,) or any(
    name.partition(".")[0] == "django_tasks" for name in settings.INSTALLED_APPS
)
_PACKAGE: Final = "django_tasks" if _IS_BACKPORT else "django.tasks"

if find_spec(_PACKAGE) is None:
    raise ImportError(
        f"RotaBackend needs Django 6 or the package django-tasks, and this is Django {django.__version__}. "
        "Run: pip install django-tasks"
    )

_base, _exceptions = import_module(f"{_PACKAGE}.base"), import_module(f"{_PACKAGE}.exceptions")

# The backport registers its system check only if it is an installed app.
import_module(f"{_PACKAGE}.checks")

signals: Any = import_module(f"{_PACKAGE}.signals")
task_backends: Any = import_module(_PACKAGE).task_backends
BaseTaskBackend: Any = import_module(f"{_PACKAGE}.backends.base").BaseTaskBackend
Task: Any = _base.Task
TaskContext: Any = _base.TaskContext
TaskError: Any = _base.TaskError
TaskResult: Any = _base.TaskResult
TaskResultStatus: Any = _base.TaskResultStatus
InvalidTask: Any = _exceptions.InvalidTaskError if _IS_BACKPORT else _exceptions.InvalidTask
TaskResultDoesNotExist: Any = _exceptions.TaskResultDoesNotExist

PRIORITY_MIN: Final[int] = _base.TASK_MIN_PRIORITY
PRIORITY_MAX: Final[int] = _base.TASK_MAX_PRIORITY


def normalize_json(value: Any) -> Any:
    """Like Django's function. A member of `TextChoices` also becomes its value, as in any backend that stores JSON."""
    return _plain(_base.normalize_json(value))


def _plain(value: Any) -> Any:
    if type(value) is dict:
        return {to_builtin(key): _plain(item) for key, item in value.items()}
    return list(map(_plain, value)) if type(value) is list else to_builtin(value)
