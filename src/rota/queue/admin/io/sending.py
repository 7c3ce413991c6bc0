"""Sends an operator's signal or message, and reads what has become of it.

A role that may not read steps sees no waits.
"""

from typing import Final

from msgspec import structs

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.io.statements import admin_statements
from rota.queue.admin.sending import Aftermath, Effect, OpenWait, SendPlan, SendResult, effect_of, result_of
from rota.queue.fleet.liveness import LIVE_S
from rota.queue.io.pauses import pauses_holding
from rota.queue.io.store import Store
from rota.queue.job import State
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.waits import WaitType
from rota.queue.steps import StepType

WAITS_READ: Final = 100
"""The most open waits among which a misspelled name is looked up."""
POLL_S: Final = 0.05
"""The pause between two queries for the task's verdict."""


async def plan_send(database: Database, job_id: JobId, wait_type: WaitType, name: str) -> SendPlan:
    """Returns the plan for a signal or a message of this name."""
    step_type = StepType.WAIT if wait_type is WaitType.SIGNAL else StepType.RECEIVE
    rows = []
    if await WaitQueries(database).allowed():
        rows = await admin_statements(database).fetch("open_waits.sql", job_id, step_type, name, WAITS_READ, LIVE_S)
    if not rows:
        return SendPlan(wait_type, name)
    waits = [OpenWait(row["name"], row["step"], row["since"]) for row in rows if row["step"] is not None]
    return SendPlan(wait_type, name, waits, rows[0]["now"], rows[0]["has_worker"])


async def send(
    database: Database, job_id: JobId, plan: SendPlan, value: str, *, key: str | None = None, wait_s: float = 0.0
) -> SendResult:
    """Sends a JSON value. If the job waits for it and can run, this waits up to `wait_s` for the task's verdict.

    Raises:
        JobNotFound: There is no such job.
        SignalRefused: The job cannot receive the value.
    """
    steps = Store(database).steps
    if plan.type is WaitType.SIGNAL:
        is_new = await steps.signal(job_id, plan.name, value)
    else:
        is_new = await steps.send(job_id, plan.name, value, key)
    if not is_new or plan.wait is None:
        return result_of(plan, Aftermath(is_new=is_new))

    after = Aftermath(pauses=(await pauses_holding(database, [job_id])).get(job_id, ()))
    polls = round(wait_s / POLL_S) if plan.has_worker else 0
    for _ in range(polls):
        await database.pause(POLL_S)
        rows = await admin_statements(database).fetch("verdict.sql", job_id, plan.wait.step, str(value), plan.now)
        if not rows:
            return result_of(plan, Aftermath(state=None))
        state, is_accepted, rejection = rows[0]
        after = structs.replace(after, state=State(state), is_accepted=is_accepted, rejection=rejection)
        if effect_of(plan, after) is not Effect.UNCHECKED:
            break
    return result_of(plan, after)
