"""The end of a run survives the way from a child process to its worker."""

import pytest

from rota.formats.framing import HEADER
from rota.queue.outcomes import Again, Cancelled, Fail, GiveBack, Retry, Snooze, Yield
from rota.queue.payloads.codec import cut_text
from rota.worker.children import child_messages
from rota.worker.children.child_messages import (
    Frames,
    HookSetup,
    RunEnded,
    frame,
    last_frame,
    outcome_message,
    outcome_of,
)
from rota.worker.children.import_paths import HookPath, ModulePath
from tests.unit.queue.stored_job import A


def received(ended):
    (message,) = Frames().feed(last_frame(ended))
    return message


@pytest.mark.parametrize(
    "outcome",
    [
        Retry(5, "busy", "slow"),
        Retry(),
        Snooze(2, "later"),
        Again(3),
        Yield(),
        GiveBack("full", 4),
        Fail("no"),
        Cancelled(),
    ],
    ids=repr,
)
def test_each_outcome_arrives_with_its_fields(outcome):
    assert outcome_of(received(outcome_message(outcome))) == outcome


def test_the_programs_subclass_of_an_outcome_arrives_as_rotas_class():
    class Declined(Fail): ...

    assert outcome_of(received(outcome_message(Declined("no funds")))) == Fail("no funds")


def test_a_text_is_cut_to_the_length_that_a_job_stores():
    reason = "a" * 100_000
    arrived = outcome_of(received(outcome_message(Fail(reason)))).reason
    assert arrived == cut_text(reason) != reason


def test_a_message_that_is_too_large_becomes_a_permanent_failure(monkeypatch):
    ended = RunEnded(result="7" * 5000)
    monkeypatch.setattr(child_messages, "FRAME_BYTES_MAX", len(frame(ended)) - HEADER.size)
    assert received(ended) == ended
    failed = received(RunEnded(result="7" * 5001))
    assert (failed.final, failed.result) == (True, None)
    assert "including its follow-up jobs" in failed.error


def test_a_message_that_cannot_be_encoded_still_reports_a_success_that_is_written():
    kept = {"stop_seen": True, "written": True, "known_committed": True, "batch_id": A, "timed_out": True}
    failed = received(RunEnded(outcome="Fail", facts={"reason": object()}, **kept))
    assert failed == RunEnded(error=failed.error, final=True, **kept)
    assert "cannot be handed to its worker" in failed.error


def test_only_lifespan_hooks_extend_the_time_for_a_start():
    types = ("lifespan", "middleware", "lifespan")
    hooks = tuple(HookPath(one, "hook", ModulePath("shop"), 0, None) for one in types)
    assert HookSetup(hooks, timeout_s=30).lifespan_s_max == 60
    assert HookSetup(hooks[1:2], timeout_s=30).lifespan_s_max == 0
