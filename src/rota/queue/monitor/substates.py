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
    states = []
    substates = []
    for one in named:
        if isinstance(one, State):
            states.append(one)
        else:
            states.append(State.QUEUED)
            substates.append(one)
    if State.QUEUED in named:
        # All queued jobs match, whatever their substate.
        substates = []
    return tuple(dict.fromkeys(states)), tuple(substates)


def join_states(states: Iterable[State], substates: Iterable[Substate]) -> tuple[State | Substate, ...]:
    """The inverse of `split_states`."""
    substates = tuple(substates)
    named: list[State | Substate] = []
    for state in states:
        if state is State.QUEUED and substates:
            named += substates
        else:
            named.append(state)
    return tuple(named)
