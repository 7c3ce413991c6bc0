"""A runner's messages about its jobs, and which of them are accepted."""

import pytest

from rota.runners import messages
from rota.runners.frames import Frame
from rota.runners.gateway.core import events
from rota.runners.gateway.core.events import Identity, Lease
from rota.runners.gateway.core.reports import PROGRESS_EVERY_S
from rota.runners.token import Claims
from tests.unit.runners.gateway.core.harness import (
    JOB,
    KEYS,
    OTHER,
    SESSION,
    WALL,
    Harness,
    messages_of,
    of,
    with_session,
)


def test_an_accept_that_crosses_a_cancel_gets_the_cancel_again() -> None:
    gateway = Harness()
    gateway.connect()
    token = gateway.offer()
    assert [m.reason for m in messages_of(gateway(events.CancelJob(JOB, "execution_ended")))] == ["execution_ended"]
    commands = gateway.receive(messages.Accept(lease_epoch=1, job_token=token), job_id=JOB)
    assert [m.reason for m in messages_of(commands)] == ["execution_ended"] and of(events.StoreAccept, commands) == []


def test_a_reject_that_races_with_a_cancel_ends_the_job_immediately() -> None:
    gateway = Harness()
    gateway.connect()
    token = gateway.offer()
    gateway(events.CancelJob(JOB, "user"))
    commands = gateway.receive(messages.Reject(lease_epoch=1, job_token=token, reason="busy"), job_id=JOB)
    assert [command.lease for command in of(events.EndCancelled, commands)] == [Lease(JOB, 1)]
    assert of(events.Release, commands) == []
    assert JOB not in gateway.core.jobs


@pytest.mark.parametrize("kind", ["token", "expired", "epoch", "connection", "job", "session"])
def test_a_message_without_a_valid_lease_and_token_changes_nothing(kind: str) -> None:
    gateway = Harness()
    gateway.connect(1)
    proof = gateway.run()
    gateway.connect(2, Identity("worker-2", "CloudPool", None))
    token, epoch, job_id, at = proof["job_token"], 1, JOB, 1
    match kind:
        case "token":
            token = KEYS.mint(Claims(OTHER, 1, "org-1", int(WALL) + 900))
        case "expired":
            token = KEYS.mint(Claims(JOB, 1, "org-1", int(WALL)))
        case "epoch":
            epoch = 2
        case "connection":
            at = 2
        case "job":
            job_id = OTHER
        case "session":
            token = KEYS.mint(Claims(JOB, 1, "org-1", int(WALL) + 900, SESSION[:-2] + "ff"))
    for message in (
        messages.Progress(lease_epoch=epoch, job_token=token, stage="s"),
        messages.Fail(
            lease_epoch=epoch, job_token=token, failure_class="input", code="c", message="m", retryable=False
        ),
        messages.Complete(lease_epoch=epoch, job_token=token, outcome="succeeded"),
    ):
        commands = gateway.receive(message, job_id=job_id, at=at)
        assert {type(command) for command in commands} - {events.FindLeases} == {events.Send}
        assert [m.reason for m in messages_of(commands)] == ["lease_lost"]
    assert JOB in gateway.core.jobs


def test_a_cancelled_job_ends_when_its_runner_confirms() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    gateway(events.CancelJob(JOB, "execution_ended"))
    commands = gateway.receive(messages.Complete(**proof, outcome="cancelled"), job_id=JOB)
    assert commands == [events.EndCancelled(Lease(JOB, 1))]
    assert gateway.wait(100) and not of(events.EndCancelled, gateway.commands)


@pytest.mark.parametrize(
    ("claimed", "counts", "retryable"),
    [("platform", "runner", True), ("runner", "runner", True), ("input", "input", False), ("moon", "runner", True)],
)
def test_the_platform_derives_the_failure_class(claimed: str, counts: str, *, retryable: bool) -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    fail = messages.Fail(**proof, failure_class=claimed, code="c", message="m", retryable=True)
    (failed,) = of(events.FailJob, gateway.receive(fail, job_id=JOB))
    assert (failed.failure_class, failed.claimed_class, failed.retryable) == (counts, claimed, retryable)


def test_a_cached_token_still_expires() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    commands = gateway.core.handle(
        events.Received(1, Frame("m", messages.Progress(**proof, stage="s"), JOB)), gateway.now, WALL + 900
    )
    assert [message.reason for message in messages_of(commands)] == ["lease_lost"]


def test_accept_and_reject_are_ignored_once_the_job_runs() -> None:
    gateway = Harness()
    gateway.connect()
    proof = gateway.run()
    assert gateway.receive(messages.Accept(**proof), job_id=JOB) == []
    assert gateway.receive(messages.Reject(**proof, reason="busy"), job_id=JOB) == []
    assert JOB in gateway.core.jobs


def test_an_answer_that_is_read_before_the_timer_of_an_expired_lease_does_not_count():
    gateway, proof = with_session()
    gateway.request_op(timeout_s=600)
    gateway.now += messages.LEASE_S
    commands = gateway.answer(proof)
    assert of(events.AnswerOp, commands) == [] and of(events.SeekOp, commands) == [events.SeekOp(1, "op-1")]
    assert [message.reason for message in messages_of(commands)] == ["lease_lost"]


def test_a_runner_that_gives_up_its_lease_expires_the_job():
    gateway, proof = with_session()
    gateway.request_op()
    fail = messages.Fail(**proof, failure_class="runner", code="session_lost", message="m", retryable=True)
    assert [type(command) for command in gateway.receive(fail, job_id=JOB)] == [events.Expire, events.RefuseOp]


@pytest.mark.parametrize(("sent", "stored"), [(None, "op-1"), ("op-0", "op-0")])
def test_progress_without_an_op_id_counts_for_the_op_in_flight(sent, stored):
    gateway, proof = with_session()
    gateway.request_op(op="ffmpeg")
    commands = gateway.receive(messages.Progress(**proof, stage="ffmpeg", op_id=sent), job_id=JOB)
    assert of(events.NoteProgress, commands)[0].progress.op_id == stored


def test_progress_is_stored_at_most_once_per_interval():
    gateway, proof = with_session()
    stored = []
    for gateway.now in (0, PROGRESS_EVERY_S * 0.9, PROGRESS_EVERY_S):
        commands = gateway.receive(messages.Progress(**proof, stage="ffmpeg"), job_id=JOB)
        stored.append(len(of(events.NoteProgress, commands)))
    assert stored == [1, 0, 1]


def test_an_unknown_outcome_fails_the_job_for_good():
    gateway, proof = with_session()
    (failed,) = gateway.receive(messages.Complete(**proof, outcome="postponed"), job_id=JOB)
    assert (failed.failure_class, failed.code, failed.retryable) == ("runner", "unknown_outcome", False)
