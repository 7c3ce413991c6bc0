"""Recognises the tasks of Django and Celery, for the condition `task` of `app.jobs`. It imports neither."""

import sys
from typing import Any

from rota.io.postgres import framework
from rota.queue.admin.conditions import ForeignTask
from rota.queue.payloads.signatures import Signature, signature_of_parameters
from rota.reflection.introspection import signature_of


def foreign_task(task: Any) -> ForeignTask | None:
    """Describes a Celery task, a Django task or the name of one of the latter's kinds. Otherwise it returns None."""
    # A program that has not imported this module has no Celery task.
    celery = sys.modules.get("celery.app.task")
    if celery is not None and isinstance(task, celery.Task):
        return ForeignTask(task.name, (task.name,), celery_signature(task))
    describe = framework.current.describe_task
    return None if describe is None else describe(task)


def celery_signature(task: Any) -> Signature:
    """Describes the parameters of a Celery task."""
    # Options such as autoretry_for replace `run`. Any other decorator may supply arguments, so it is not unwrapped.
    function = getattr(task, "__wrapped__", task.run)
    parameters = signature_of(function, follow_wrapped=False).parameters.values()
    return signature_of_parameters(function, parameters, "celery")
