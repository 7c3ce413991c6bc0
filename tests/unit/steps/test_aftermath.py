"""What a run records for a manual retry, and why it ended."""

from uuid import UUID

import pytest

import rota
from rota.model.lease import Lease
from rota.queue.history.tries import EndReason
from rota.queue.job import Finish, Outcome
from rota.steps.aftermath import UNDO_JOBS_MAX, Aftermath
from rota.steps.joins import join_timed_out
from rota.worker.completions.step_failures import failed_try_of
from rota.worker.completions.tracebacks import failure_of
from rota.worker.completions.transitions import report_of, with_aftermath

LEASE = Lease(UUID(int=1), 1)


def failure(name, wording="Step {!r} failed: "):
    return rota.StepFailed(wording.format(name) + "OSError: down", step=name, error="OSError: down")


def test_only_the_first_step_that_a_failure_reaches_is_stored_early():
    aftermath = Aftermath()
    aftermath.received("hotel", 2)
    assert aftermath.followed_by(after_turn=1, missed_turn=None) == []
    assert aftermath.followed_by(after_turn=3, missed_turn=2) == []
    assert aftermath.followed_by(after_turn=2, missed_turn=None) == [2]
    aftermath.stored([2])
    aftermath.stored([2])
    aftermath.received("car", 4)
    assert aftermath.followed_by(after_turn=4, missed_turn=None) == [4]


def test_only_jobs_that_follow_a_failure_may_be_an_undo():
    first, second, *others = (UUID(int=number) for number in range(UNDO_JOBS_MAX + 5))
    aftermath = Aftermath()
    aftermath.enqueued([first], handles_error=False)
    aftermath.enqueued([second], handles_error=True)
    aftermath.received("hotel", 2)
    aftermath.enqueued([second, *others], handles_error=False)
    assert aftermath.undo_jobs == [second, *others][:UNDO_JOBS_MAX]


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (failure("hotel", wording="Reworded"), "hotel"),
        (ExceptionGroup("", [KeyError(), failure("hotel")]), "hotel"),
        (join_timed_out("all", 1), "all"),
        (RuntimeError("Step 'hotel' failed"), None),
    ],
)
def test_the_failed_step_comes_from_the_exception(error, expected):
    write = Finish(LEASE, Outcome.FAILED, error=str(error), failure=failure_of(error))
    assert with_aftermath(write, Aftermath()).failed_step == expected


@pytest.mark.parametrize("wording", ["Step {!r} failed: ", "Schritt  {} ist gescheitert. "])
def test_an_error_that_quotes_a_failure_names_its_step_in_any_wording(wording):
    aftermath = Aftermath()
    failures = {name: failure(name, wording) for name in ("flight", "hotel", "car")}
    for turn, (name, error) in enumerate(failures.items()):
        aftermath.received(name, turn, error)
    quoted = " ".join(f"No trip: {failures['car']}, {failures['hotel']}".split())
    assert with_aftermath(Finish(LEASE, Outcome.CANCELLED, error=quoted), aftermath).failed_step == "car"
    assert with_aftermath(Finish(LEASE, Outcome.FAILED, error="No trip"), aftermath).failed_step is None


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (rota.NoRunner("Reworded", after_s=60), EndReason.NO_RUNNER),
        (rota.NoRunner("No runner took this", after_s=58), EndReason.OTHER),
        (rota.GiveBack("No runner took this", 60), EndReason.OTHER),
        (ExceptionGroup("", [rota.NoRunner("", after_s=60), rota.NotNow("", after_s=60)]), EndReason.OTHER),
    ],
)
def test_only_rotas_own_delay_ends_when_a_runner_comes(error, expected):
    assert report_of(error).end_reason is failed_try_of(error).end_reason is expected


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        ("Step 'hotel' failed: for a reason that was cut", "hotel"),
        ("Step 'hotel' failed: Step 'car' failed: Step 'hotel' failed:", "hotel"),
        ("Step 'tent' failed: OSError: down", None),
    ],
)
def test_the_first_headline_in_an_error_names_the_step(error, expected):
    aftermath = Aftermath()
    for turn, name in enumerate(("car", "hotel")):
        aftermath.received(name, turn, failure(name))
    aftermath.received("tent", 2, OSError("down"))
    assert aftermath.quoted_step(error) == expected
