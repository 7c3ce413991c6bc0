"""Op requests on a runner: each op runs once, and its result or error is cached and sent."""

from typing import Any

import pytest

from rota.runners import messages
from rota.runners.agent import events
from rota.runners.agent.events import Answer
from rota.runners.agent.ops import LARGE_RESULT_BYTES
from tests.unit.runners.agent.harness import (
    JOB,
    OTHER,
    confirmed,
    of_type,
    sent,
    with_job,
)


def test_an_op_runs_once_and_a_repeat_is_answered_from_the_cache() -> None:
    harness = with_job()
    (run,) = of_type(events.RunOp, harness.request_op())
    assert (run.op, run.args.path, run.timeout_s) == ("stat", "a", 30.0)
    assert harness.request_op() == [], "the op is still running"
    (busy,) = sent(harness.request_op("op-2"))
    assert (busy.error.code, busy.error.retryable) == ("op_in_flight", True)
    commands = harness(events.OpEnded(JOB, 1, "op-1", Answer({"exists": True, "bytes": 1})))
    assert [type(command) for command in commands] == [events.CacheResult, events.Send]
    assert harness.request_op() == [events.LoadResult(JOB, 1, "op-1")]
    (again,) = sent(harness(events.ResultLoaded(JOB, 1, "op-1", commands[0].answer)))
    assert again.result == {"exists": True, "bytes": 1}


def test_only_the_last_256_results_are_cached() -> None:
    harness = with_job()
    evicted: list[str] = []
    for number in range(257):
        evicted += [command.op_id for command in of_type(events.EvictResult, harness.complete_op(f"op-{number}"))]
    assert evicted == ["op-0"]
    (expired,) = sent(harness.request_op("op-0"))
    assert (expired.ok, expired.error.code) == (False, "op_expired")
    assert harness.request_op("op-1") == [events.LoadResult(JOB, 1, "op-1")]
    assert [m.error.code for m in sent(harness(events.ResultLoaded(JOB, 1, "op-1", None)))] == ["op_expired"]


@pytest.mark.parametrize(
    ("op", "args", "code"),
    [("teleport", {}, "unsupported_op"), ("deletePath", {}, "unsupported_op"), ("stat", {"path": 7}, "invalid_args")],
)
def test_invalid_ops_are_not_executed(op: str, args: Any, code: str) -> None:
    commands = with_job().request_op(op=op, args=args)
    assert [message.error.code for message in sent(commands)] == [code]
    assert of_type(events.RunOp, commands) == []


def test_a_result_too_large_for_a_frame_becomes_an_error() -> None:
    harness = with_job()
    harness.request_op(op="read", args={"path": "a", "maxBytes": 4_194_304})
    commands = harness(
        events.OpEnded(JOB, 1, "op-1", Answer({"content": "\0" * 1_000_000, "encoding": "utf8", "bytes": 1}))
    )
    assert [message.error.code for message in sent(commands)] == ["file_too_large"]


def test_progress_is_sent_once_a_second() -> None:
    harness = with_job()
    harness.request_op()
    progress = events.OpProgressed(JOB, 1, "op-1", "ffmpeg", 10.0, "frame 1")
    assert [message.percent for message in sent(harness(progress))] == [10.0]
    assert harness(progress) == []
    harness.now += 1
    assert len(sent(harness(progress))) == 1


REPEATS = [
    ("close", {"x": 1}),
    ("teleport", {"x": 1}),
    ("stat", {"path": 7}),
    ("stat", "no object"),
    ("stat", {"path": "b"}),
]


@pytest.mark.parametrize(("op", "args"), REPEATS)
def test_a_repeated_op_id_gets_its_cached_answer_whatever_it_asks_for(op, args):
    harness = confirmed()
    harness.request_op()
    assert harness.request_op(op=op, args=args) == [], "the first op is running"
    harness(events.OpEnded(JOB, 1, "op-1", Answer({"exists": True, "bytes": 1})))
    assert harness.request_op(op=op, args=args) == [events.LoadResult(JOB, 1, "op-1")]


@pytest.mark.parametrize(("op", "args"), REPEATS[1:4])
def test_the_error_of_an_invalid_op_is_cached_too(op, args):
    harness = confirmed()
    commands = harness.request_op(op=op, args=args)
    assert [cache.answer.error for cache in of_type(events.CacheResult, commands)] == [sent(commands)[0].error]
    assert harness.request_op(op="close") == [events.LoadResult(JOB, 1, "op-1")]
    assert of_type(events.RunOp, harness.request_op("op-2"))


@pytest.mark.parametrize(
    ("result", "code"),
    [
        ({"content": "\0" * LARGE_RESULT_BYTES}, None),
        ({"entries": [{"path": "a" * 4096}] * 1000}, None),
        ({"entries": [{"path": "a" * 4096}] * 1024}, "output_too_large"),
    ],
)
def test_a_large_result_is_sent_only_if_it_fits_into_a_frame(result, code):
    (response,) = sent(with_job().complete_op(answer=Answer(result)))
    assert (response.error and response.error.code) == code


def test_a_request_for_another_job_or_session_is_ignored():
    harness = with_job()
    request = messages.OpRequest(op_id="op-1", op="stat", args={"path": "a"}, timeout_sec=30)
    assert harness.receive(request, job_id=OTHER, session_id=harness.core._jobs.by_id[JOB].session_id) == []
    assert harness.receive(request, job_id=JOB, session_id=OTHER) == []


def test_a_disconnected_runner_caches_a_result_and_sends_nothing():
    harness = with_job()
    harness.request_op()
    harness(events.Dropped(harness.link, 1006, ""))
    assert harness(events.OpProgressed(JOB, 1, "op-1", "stat", 10.0, "")) == []
    assert harness(events.OpEnded(JOB, 1, "op-1", Answer({}))) == [events.CacheResult(JOB, 1, "op-1", Answer({}))]


def test_a_repeated_close_gets_the_final_messages_again():
    harness = with_job()
    harness.request_op(op="close")
    harness(events.SessionEnded(JOB, 1))
    repeated = sent(harness.request_op(op="close"))
    assert [type(message) for message in repeated] == [messages.OpResponse, messages.Complete]
