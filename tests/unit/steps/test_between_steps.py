"""Which records apply to a call between steps, and when a replay must repeat it."""

import pytest

from rota.queue.steps import Step, StepState, StepType
from rota.steps.between_steps import first_run_that_counts, must_match
from rota.steps.tries import step_failed

STORED = {name: Step(name, StepType.STEP, StepState.DONE, epoch=epoch) for name, epoch in [("a", 2), ("b", 3)]}


@pytest.mark.parametrize(
    ("after_step", "received", "stored", "since"),
    [
        ("b", {"a": 2, "b": 7}, STORED, 7),
        ("b", {"a": 2}, STORED, 3),
        ("loser", {"a": 2, "b": 3}, STORED, 3),
        ("", {"b": 3}, STORED, 2),
        ("", {}, {}, None),
    ],
)
def test_a_record_must_be_as_new_as_the_outcome_that_it_follows(after_step, received, stored, since):
    assert first_run_that_counts(after_step, received=received, stored=stored) == since


def test_a_call_must_match_only_where_every_run_goes_the_same_way():
    def must(**changes):
        facts = {"is_replaying": True, "error": None, "may_be_reordered": False} | changes
        return must_match(**facts)

    assert must()
    assert must(error=step_failed(Step("a", StepType.STEP, StepState.FAILED, error="no", error_class="OSError")))
    assert not must(error=OSError())
    assert not must(is_replaying=False)
    assert not must(may_be_reordered=True)
