"""The checks of `rota doctor` for webhook targets."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rota.queue.monitor.health import Level
from rota.queue.monitor.webhook_health import TroubledTarget, TroubledTargets, examine_webhooks

TARGET = TroubledTarget(7, None, "shop.test", "", True, None, failures=0, backoff_until=None, held=0, pending=0)
LATER = datetime(2026, 12, 1, tzinfo=UTC)
ENABLE = "Remove it, or run: rota webhooks enable 7 && rota webhooks replay 7"
REPLAY = "To send them, run: rota webhooks replay 7 --state held"
SEE_LOG = "They are sent once it accepts one. For its responses, run: rota webhooks log 7"


@pytest.mark.parametrize(
    ("facts", "words", "advice"),
    [
        ({"enabled": False, "backoff_until": LATER, "pending": 1}, "is turned off", ENABLE),
        ({"enabled": False, "held": 1}, "is turned off, with 1 held delivery", ENABLE),
        ({"enabled": False, "disabled_reason": "Gone."}, "is turned off", f"Gone. {ENABLE}"),
        ({"backoff_until": LATER, "pending": 2, "held": 5}, "is backing off, with 2 pending deliveries", SEE_LOG),
        ({"backoff_until": LATER, "held": 9999}, "has 9,999 held deliveries", REPLAY),
        ({"pending": 2, "held": 10_000}, "has 10,000 or more held deliveries", REPLAY),
    ],
)
def test_a_target_is_reported_with_its_worst_trouble(facts, words, advice):
    (check,) = examine_webhooks(TroubledTargets([replace(TARGET, **facts)], total=1))
    assert (check.level, check.words, check.advice) == (Level.WARNING, f"the webhook target shop.test {words}", advice)


def test_without_troubled_targets_nothing_is_reported():
    assert examine_webhooks(TroubledTargets()) == []


@pytest.mark.parametrize(("total", "words"), [(2, "1 more webhook target needs"), (3, "2 more webhook targets need")])
def test_the_targets_that_are_not_listed_are_counted(total, words):
    _, rest = examine_webhooks(TroubledTargets([TARGET], total))
    assert (rest.words, rest.advice) == (f"{words} attention", "List them with: rota webhooks list")
