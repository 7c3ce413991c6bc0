"""The reasons for which a queued job is not due. The SQL fragment `substate` decides which one a job has."""

from collections.abc import Iterable
from enum import StrEnum

from rota.queue.job import State


class Substate(StrEnum):
    """Why a queued job is not due."""

    RETRYING = "retrying"
    """It waits for the next try after a failed one, of the job or of a step."""
    SUSPENDED = "suspended"
    """It waits for a signal, a message, the end of a sleep or other jobs."""
    WAITING_FOR_KEY = "waiting_for_key"
    """It waits for the earlier jobs of its order key, or for the limit of its key."""
    SCHEDULED = "scheduled"
    """It was enqueued, snoozed or requeued with a delay."""


def split_states(named: Iterable[State | Substate]) -> tuple[tuple[State, ...], tuple[Substate, ...]]:
    """Returns the `states` and `substates` of a filter for the jobs that are in any of these."""
    named = tuple(dict.fromkeys(named))
    states = dict.fromkeys(one if isinstance(one, State) else State.QUEUED for one in named)
    return tuple(states), () if State.QUEUED in named else tuple(one for one in named if isinstance(one, Substate))


def join_states(states: Iterable[State], substates: Iterable[Substate]) -> tuple[State | Substate, ...]:
    """The inverse of `split_states`."""
    queued = tuple(substates) or (State.QUEUED,)
    return tuple(one for state in states for one in (queued if state is State.QUEUED else (state,)))
