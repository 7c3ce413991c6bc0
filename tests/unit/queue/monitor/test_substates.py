"""The conversion between the states that a user names and the `states` and `substates` of a filter."""

import pytest

from rota.queue.job import State
from rota.queue.monitor.substates import Substate, join_states, split_states

QUEUED, DONE = State.QUEUED, State.DONE
RETRYING, SCHEDULED = Substate.RETRYING, Substate.SCHEDULED


@pytest.mark.parametrize(
    ("named", "states", "substates"),
    [
        ((), (), ()),
        ((DONE, QUEUED), (DONE, QUEUED), ()),
        ((RETRYING, SCHEDULED, DONE), (QUEUED, DONE), (RETRYING, SCHEDULED)),
    ],
)
def test_substates_select_among_the_queued_jobs(named, states, substates):
    assert split_states(iter(named)) == (states, substates)
    assert join_states(states, iter(substates)) == named


def test_naming_all_queued_jobs_makes_a_substate_redundant():
    assert split_states([RETRYING, QUEUED]) == ((QUEUED,), ())


def test_a_repeated_name_counts_once():
    assert split_states([DONE, RETRYING, DONE, RETRYING]) == ((DONE, QUEUED), (RETRYING,))


def test_substates_mean_nothing_without_the_queued_state():
    assert join_states([DONE], [RETRYING]) == (DONE,)
