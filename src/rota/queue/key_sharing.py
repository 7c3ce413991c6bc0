"""What a unique key may give to a caller whose tenant or task differs from that of the key's job.

`can_share` in io/postgres/fragments.sql has the same rule for tenants.
"""

import json
from collections.abc import Callable
from typing import Any, Final, NamedTuple, Self

from rota.errors import EnqueueError
from rota.model.ids import JobId
from rota.queue.job import Dedupe, Enqueued, FoundJob, NewJob
from rota.queue.payloads.losses import Unrestored
from rota.queue.payloads.note import notes_as_sent

KEY_CONSTRAINT: Final = "key_of_tenant"
"""The constraint that the SQL function `refuse_key` names in its error. Its SQLSTATE is that of any invalid option."""

type TaskOf = Callable[[str], str]
"""Returns the current name of a task, given that or one of its `aliases`."""


class KeyInUse(EnqueueError):
    """The unique key of an enqueue belongs to a job that its tenant cannot share."""


class KeyUser(NamedTuple):
    """A job with a unique key. `is_inherited` says whether its tenant is that of the job which has enqueued it."""

    kind: str
    payload: str
    tenant: str | None
    is_inherited: bool

    @classmethod
    def of(cls, job: NewJob) -> Self:
        """Describes a job that is being enqueued."""
        return cls(job.kind, job.payload, job.tenant, job._tenant_from is not None)

    def can_share(self, other: KeyUser) -> bool:
        """Returns whether the jobs have one tenant, or else are equal calls for which no enqueue has named a tenant."""
        if self.tenant == other.tenant:
            return True
        if any(user.tenant is not None and not user.is_inherited for user in (self, other)):
            return False
        return self.kind == other.kind and _sorted(self.payload) == _sorted(other.payload)


def key_in_use(key: str, tenant: str | None) -> str:
    """Returns why a job of this tenant cannot have the key, like the SQL function `refuse_key`."""
    own = "no tenant" if tenant is None else f"the tenant {json.dumps(tenant, ensure_ascii=False)}"
    other = "a tenant" if tenant is None else "another tenant, or for none"
    return (
        f"has {own}, but its key {json.dumps(key, ensure_ascii=False)} is in use for {other}. Keys are global: put the "
        "tenant in the key, or give every enqueue of shared work tenant=rota.NO_TENANT. Jobs that inherit their "
        "tenants share a key only if they pass the same arguments, including those that have a default"
    )


def id_for_tenant(found: FoundJob, key: Dedupe, tenant: str | None) -> JobId:
    """Returns the ID of a key's job. Raises `EnqueueError` if the lookup is for a tenant, and the job has another."""
    if tenant and found.tenant not in (None, tenant):
        raise EnqueueError(
            f"The key {key.key!r} is in use for another tenant than {tenant!r}. Keys are global: put the tenant in the "
            "key. To find the job of any tenant, call app.find(key, tenant=rota.NO_TENANT)."
        )
    return found.id


def is_one_task(kind: str, other: str, notes: str | None) -> bool:
    """Returns whether two names belong to one task, as far as the notes of a payload show, like the SQL function."""
    return kind == other or {kind, other} <= set(notes_as_sent(notes)[0].task_names)


def other_task_problem(added: Enqueued, kind: str, task_of: TaskOf = str) -> str | None:
    """Returns why the result of an enqueue's job, which belongs to the task `kind`, is not that of the enqueue."""
    if added._task is None or task_of(added._task) == task_of(kind):
        return None
    return dropped_for_other_task(added._task, added.id, kind)


def dropped_for_other_task(task: str, job_id: JobId | str, kind: str) -> str:
    """Returns why an enqueue of `task` has no result."""
    return (
        f"The enqueue of {task} was dropped, because job {job_id} of the task {kind} held its key. Put the task's "
        "name in the key. To read that job's result instead, look the job up by its ID."
    )


def own_result(job: object, kind: str, result: Any, task_of: TaskOf = str) -> Any:
    """Returns a result for a status, or a value that raises when it is used if `job` is a duplicate of another task."""
    if isinstance(job, Enqueued) and (problem := other_task_problem(job, kind, task_of)):
        return Unrestored(problem, None, EnqueueError)
    return result


def _sorted(payload: str) -> str:
    return json.dumps(json.loads(payload), sort_keys=True)
