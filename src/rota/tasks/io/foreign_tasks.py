"""Recognises the tasks of Django and Celery, for the condition `task` of `app.jobs`. It imports neither."""

import sys
from typing import Any

from rota.io.postgres import framework
from rota.queue.admin.task_arguments import ForeignTask
from rota.reflection.introspection import signature_of


def foreign_task(task: Any) -> ForeignTask | None:
    """Describes a Celery task, a Django task or the name of one of the latter's kinds. Otherwise it returns None."""
    # A program that has not imported this module has no Celery task.
    celery = sys.modules.get("celery.app.task")
    if celery is not None and isinstance(task, celery.Task):
        # Options such as autoretry_for replace `run`. Any other decorator may supply arguments, so it is not unwrapped.
        signature = signature_of(getattr(task, "__wrapped__", task.run), follow_wrapped=False)
        return ForeignTask(task.name, (task.name,), tuple(signature.parameters.values()), is_celery=True)
    describe = framework.current.describe_task
    return None if describe is None else describe(task)


def may_have_foreign_tasks() -> bool:
    """Returns whether this process has loaded Celery's tasks, or Rota's backend for Django's."""
    return "celery.app.task" in sys.modules or framework.current.describe_task is not None
