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


@pytest.mark.parametrize(
    ("refusal", "can_resend", "ending"),
    [
        ({"retryable": True}, True, Ending.HAND_BACK),
        ({"fault": "server"}, True, Ending.MOVE),
        ({"fault": "server"}, False, Ending.HAND_BACK),
        ({"fault": "call"}, False, Ending.DELIVER),
    ],
)
def test_a_job_does_not_get_a_servers_fault_while_another_server_is_absent(refusal, can_resend, ending):
    call = CallFacts(
        is_trial=False, may_repeat=True, can_resend=can_resend, has_other_server=False, has_absent_server=True
    )
    assert ending_of(Receipt(ended_by="refused", **refusal), call) is ending
