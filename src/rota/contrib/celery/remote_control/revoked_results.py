"""Marks the results of many tasks as revoked. Celery's own methods take three round trips for each."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from celery import states
from celery.backends.base import DisabledBackend
from celery.backends.rpc import RPCBackend
from celery.exceptions import TaskRevokedError

from rota.contrib.celery.backend import Backend

NOT_STARTED: Final = (states.PENDING, states.RETRY)
REASON: Final = "revoked"


def mark_as_revoked(backend: Any, task_ids: Sequence[str]) -> None:
    """Stores the state `REVOKED` for those of the tasks that wait for a run."""
    # rpc:// has no address for a task that this process has not sent.
    if not task_ids or isinstance(backend, (DisabledBackend, RPCBackend)):
        return
    # A subclass may store a result in another way, so only these very classes get a batch.
    if type(backend) is Backend:
        _mark_together(backend, task_ids, backend._set_revoked)
    elif type(backend).__module__ == "celery.backends.redis":
        _mark_together(backend, task_ids, partial(_set_in_redis, backend))
    else:
        for task_id in task_ids:
            if backend.get_state(task_id) in NOT_STARTED:
                backend.mark_as_revoked(task_id, REASON)


def _mark_together(backend: Any, task_ids: Sequence[str], store: Callable[[Mapping[bytes, Any]], None]) -> None:
    error = backend.encode_result(TaskRevokedError(REASON), states.REVOKED)
    meta = backend._get_result_meta(error, states.REVOKED, None, None)
    values = {backend.get_key_for_task(task_id): backend.encode(meta | {"task_id": task_id}) for task_id in task_ids}
    for key, stored in zip(list(values), backend.mget(list(values)), strict=True):
        if stored and backend.decode(stored)["status"] not in NOT_STARTED:
            del values[key]
    if values:
        store(values)


def _set_in_redis(backend: Any, values: Mapping[bytes, Any]) -> None:
    """A caller that waits for a result has subscribed to its key."""

    def send() -> None:
        with backend.client.pipeline() as pipeline:
            for key, value in values.items():
                pipeline.set(key, value, ex=backend.expires or None)
                pipeline.publish(key, value)
            pipeline.execute()

    backend.ensure(send, ())
