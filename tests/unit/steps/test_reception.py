"""The value of a call is decoded once, before its turn, and is returned or raised in its turn."""

import json

import pydantic
import pytest

from rota.queue.payloads.note import parse_notes
from rota.steps.reception import Reception
from rota.steps.results import decoder_of
from tests.unit.steps.stored import step


@pytest.mark.parametrize(("result", "value"), [("[1]", [1]), (None, None)])
def test_a_value_is_decoded_only_once(result, value):
    reception = Reception(json.loads)
    assert reception.decode(step(result=result)) is None
    assert reception.decode(step(result="2")) is None
    assert reception.value() == value


def test_an_error_is_kept_for_the_turn_of_the_call():
    reception = Reception(json.loads)
    assert reception.decode(step(result="{")) is None
    with pytest.raises(json.JSONDecodeError):
        reception.value()


class Bid(pydantic.BaseModel):
    cents: int

    @pydantic.field_validator("cents")
    @classmethod
    def with_fee(cls, cents):
        return cents + 1


def test_a_value_whose_validation_runs_code_has_one_snapshot_for_all_runs():
    first, replay = Reception(decoder_of("bid", Bid)), Reception(decoder_of("bid", Bid))
    notes = first.decode(step(result='{"cents":5}'))
    assert parse_notes(notes).snapshot is not None
    assert first.decode(step(result='{"cents":5}')) == notes
    assert replay.decode(step(result='{"cents":5}', notes=notes)) is None
    assert first.value().cents == replay.value().cents == 6
