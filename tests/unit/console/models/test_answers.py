"""The forms for a job's waits."""

from datetime import UTC, datetime

from rota.console.models.answers import FORMS_MAX, answer_forms
from rota.queue.monitor.waits import Waiting, WaitType

FIRST, SECOND = datetime(2030, 1, 1, tzinfo=UTC), datetime(2030, 1, 2, tzinfo=UTC)


def test_each_wait_has_its_own_identity_and_a_topic_has_one_form():
    first, second = (Waiting(WaitType.MESSAGE, "chat", since) for since in (FIRST, SECOND))
    others = [Waiting(WaitType.MESSAGE, None), Waiting(WaitType.SLEEP, "nap")]
    assert answer_forms([first, second, *others], WaitType.MESSAGE) == answer_forms([first], WaitType.MESSAGE)
    assert answer_forms([first], WaitType.MESSAGE) != answer_forms([second], WaitType.MESSAGE)


def test_the_number_of_forms_is_bounded():
    waits = [Waiting(WaitType.SIGNAL, f"part-{n}", FIRST) for n in range(FORMS_MAX + 1)]
    assert len({form.seen for form in answer_forms(waits, WaitType.SIGNAL)}) == FORMS_MAX
