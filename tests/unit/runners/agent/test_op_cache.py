"""A session's log of op IDs, which keeps an op from running twice."""

from rota.runners.agent import op_cache
from rota.runners.agent.op_cache import OpLog, Repeat


def after_ops(count):
    log = OpLog()
    for number in range(count):
        log.ask(f"op-{number}")
        log.ended(f"op-{number}")
    return log


def test_an_op_that_was_refused_as_busy_is_new_once_the_session_is_free():
    log = OpLog()
    assert [log.ask("a"), log.ask("b"), log.ask("a")] == [Repeat.NEW, Repeat.BUSY, Repeat.RUNNING]
    assert log.ended("a") == []
    assert (log.ask("b"), log.running) == (Repeat.NEW, "b")


def test_only_the_running_op_can_end():
    log = OpLog()
    log.ask("a")
    assert (log.ended("b"), log.running) == (None, "a")
    assert (log.ended("a"), log.running) == ([], None)
    assert log.ended("a") is None


def test_finished_ops_are_recognised_while_another_op_runs():
    log = after_ops(257)
    log.ask("next")
    assert [log.ask("op-0"), log.ask("op-1")] == [Repeat.EXPIRED, Repeat.KEPT]
    assert log.running == "next"


def test_a_repeat_does_not_save_the_oldest_result_from_eviction():
    log = after_ops(256)
    assert log.ask("op-0") is Repeat.KEPT
    log.ask("next")
    assert log.ended("next") == ["op-0"]


def test_a_session_that_has_run_the_most_ops_only_answers_repeats(monkeypatch):
    monkeypatch.setattr(op_cache, "OPS_MAX", 3)
    assert after_ops(2).ask("last") is Repeat.NEW
    log = after_ops(3)
    assert (log.ask("more"), log.running) == (Repeat.EXPIRED, None)
    assert log.ask("op-2") is Repeat.KEPT
