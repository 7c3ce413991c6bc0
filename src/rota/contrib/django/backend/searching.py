"""Describes Django's tasks to `app.jobs`."""

from rota.contrib.django import project
from rota.contrib.django.backend.interface import Task
from rota.contrib.django.backend.kinds import path_of
from rota.contrib.django.backend.registry import REGISTRY, signature_of_task
from rota.queue.admin.conditions import ForeignTask


def describe_task(given: object) -> ForeignTask | None:
    """Describes a task or its path with the kinds on all backends and queues, or another kind by its name."""
    task = REGISTRY.tasks.get(path_of(given)) if isinstance(given, str) else given
    if not isinstance(task, Task):
        return None
    if isinstance(given, str) and given != task.module_path:
        return ForeignTask(task.module_path, (given,), signature_of_task(task))
    REGISTRY.add(task)
    # This declares the kinds of all tasks.
    project.project_app()
    kinds = [kind for kind, route in REGISTRY.routes.copy().items() if route.task.module_path == task.module_path]
    return ForeignTask(task.module_path, tuple(kinds), signature_of_task(task))
