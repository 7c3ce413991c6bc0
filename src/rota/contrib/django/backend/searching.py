"""Describes Django's tasks to `app.jobs`."""

from rota.contrib.django import project
from rota.contrib.django.backend.interface import Task
from rota.contrib.django.backend.kinds import path_of
from rota.contrib.django.backend.registry import REGISTRY
from rota.queue.admin.task_arguments import ForeignTask
from rota.reflection.introspection import signature_of


def describe_task(given: object) -> ForeignTask | None:
    """Describes a task with its kinds on all backends and queues, or one kind by its name. Otherwise returns None."""
    if isinstance(given, str) and path_of(given) in REGISTRY.tasks:
        task, kinds = REGISTRY.tasks[path_of(given)], [given]
    elif isinstance(given, Task):
        task = given
        REGISTRY.add(task)
        # This declares the kinds of all tasks.
        project.project_app()
        kinds = [kind for kind, route in REGISTRY.routes.copy().items() if route.task.module_path == task.module_path]
    else:
        return None
    # A decorator may supply arguments, so the function that it wraps does not count.
    parameters = tuple(signature_of(task.func, follow_wrapped=False).parameters.values())
    return ForeignTask(task.module_path, tuple(kinds), parameters[1:] if task.takes_context else parameters)
