"""Builds the facts for the plans of cancellations, with small numbers as IDs."""

from uuid import UUID

from rota.queue.admin.actions import Action, Actor
from rota.queue.admin.cancel_plan import CancelFacts, Dependent, plan_cancels
from rota.queue.job import State


def job(number, state="queued", **facts):
    return CancelFacts(id=UUID(int=number), kind="sync", state=State(state), **facts)


def waits(number, awaited, **facts):
    return Dependent(id=UUID(int=number), awaited_id=UUID(int=awaited), kind="mail", **facts)


def plan(jobs, dependents=(), *, action=Action.CANCEL, tenant=None, **options):
    return plan_cancels(action, jobs, dependents, actor=Actor("ann", tenant), **options)
