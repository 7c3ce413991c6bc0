"""Which receipts are a call's result."""

import pytest

from rota.slots.client.endings import CallFacts, Ending, ending_of
from rota.slots.messages import Receipt

USUAL = {"is_trial": False, "may_repeat": True, "can_resend": True, "has_other_server": True}


@pytest.mark.parametrize(
    ("ended_by", "facts", "ending"),
    [
        ("exit", {}, Ending.DELIVER),
        ("refused", {"may_repeat": False, "has_other_server": False}, Ending.MOVE),
        ("refused", {"can_resend": False}, Ending.HAND_BACK),
        ("refused", {"can_resend": False, "has_other_server": False}, Ending.DELIVER),
        ("refused", {"can_resend": False, "may_repeat": False}, Ending.DELIVER),
        ("stopped", {"has_other_server": False}, Ending.HAND_BACK),
        ("stopped", {"may_repeat": False}, Ending.DELIVER),
        ("exit", {"is_trial": True}, Ending.MOVE),
        ("stall", {"is_trial": True, "can_resend": False}, Ending.HAND_BACK),
        ("exit", {"is_trial": True, "may_repeat": False}, Ending.DELIVER),
    ],
)
def test_ending(ended_by, facts, ending):
    assert ending_of(Receipt(ended_by=ended_by), CallFacts(**USUAL | facts)) is ending
