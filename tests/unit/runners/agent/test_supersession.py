"""The backoff of a runner whose connection another with the same identity has replaced."""

from rota.runners.agent import events
from rota.runners.agent.machine import Phase
from tests.unit.runners.agent.harness import (
    JOB,
    MINE,
    RESUMED,
    confirmed,
    hello,
    of_type,
)


def superseded(harness):
    """Closes the connection with 4409, and returns the commands and the delay before the next attempt."""
    commands, since = harness(events.Dropped(harness.link, 4409, "superseded")), harness.now
    while harness.core.phase is not Phase.DIALLING:
        harness.wait(1)
    return commands, harness.now - since


def test_a_superseded_runner_names_the_cause_and_waits_longer_each_time():
    harness = confirmed()
    commands, wait_s = superseded(harness)
    assert 60 <= wait_s <= 120
    assert [end.job_id for end in of_type(events.EndSession, commands)] == [JOB]
    assert any(notice.urgent and "same device key" in notice.text for notice in of_type(events.Notify, commands))
    for least_s in (120, 240, 480, 480):
        harness.connect()
        harness.wait(960, answers=True)  # the other machine's longest delay
        assert least_s <= superseded(harness)[1] <= 2 * least_s
    harness.connect()
    harness.wait(3600, answers=True)
    assert superseded(harness)[1] <= 120


def test_a_runner_that_may_have_superseded_itself_returns_within_its_lease():
    harness = confirmed()
    hello(harness)
    harness(events.Dropped(harness.link, 1006, ""))  # this hello may still reach a gateway
    hello(harness)
    harness.receive(RESUMED)
    commands, wait_s = superseded(harness)
    assert of_type(events.EndSession, commands) == [] and wait_s <= 19
    assert hello(harness) == MINE
