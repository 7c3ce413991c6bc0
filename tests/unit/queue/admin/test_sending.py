"""What an operator is told about a signal, a message or a wake-up."""

from datetime import UTC, datetime

import pytest

from rota.queue.admin.sending import Aftermath, Effect, OpenWait, SendPlan, describe_wake, result_of
from rota.queue.job import State
from rota.queue.monitor.waits import WaitType
from rota.queue.pause import PauseScope, PauseTarget

WAITS = [OpenWait("approval", "approval", datetime(2030, 1, 1, tzinfo=UTC))]
PAUSES = [PauseTarget(PauseScope.QUEUE, "video")]


@pytest.mark.parametrize("wait_type", [WaitType.SIGNAL, WaitType.MESSAGE])
@pytest.mark.parametrize(
    ("name", "after", "effect", "words"),
    [
        ("approval", Aftermath(), Effect.UNCHECKED, "has yet to check"),
        ("approval", Aftermath(is_accepted=True, state=State.DONE), Effect.ACCEPTED, "the job continues"),
        ("approval", Aftermath(rejection="Expected `bool`."), Effect.REJECTED, "Expected `bool`."),
        ("approval", Aftermath(pauses=PAUSES), Effect.PAUSED, "the pause of the queue video"),
        ("approval", Aftermath(pauses=PAUSES, state=State.LEASED), Effect.UNCHECKED, "has yet to check"),
        ("approval", Aftermath(state=State.CANCELLED), Effect.ENDED, "(cancelled)"),
        ("approval", Aftermath(state=None), Effect.ENDED, "(deleted)"),
        ("approval", Aftermath(is_new=False), Effect.DUPLICATE, "Nothing was sent"),
        ("aproval", Aftermath(), Effect.KEPT, "Did you mean 'approval'?"),
    ],
)
def test_a_job_continues_only_once_its_task_has_accepted_the_value(wait_type, name, after, effect, words):
    result = result_of(SendPlan(wait_type, name, WAITS), after)
    assert (result.effect, result.sent) == (effect, after.is_new)
    assert words in result.message
    assert ("continues" in result.message) == (effect is Effect.ACCEPTED)


def test_a_paused_job_does_not_continue_after_its_sleep():
    assert "continues" in describe_wake([])
    assert describe_wake(PAUSES).endswith("held by the pause of the queue video.")
