"""Masking fields in JSON text, and restoring them after an edit."""

import json

import pytest

from rota.errors import PayloadError
from rota.queue.admin.hidden_fields import HiddenFields, JobMask, PayloadMask
from rota.queue.monitor.search import PayloadMatch
from rota.queue.payloads.signatures import Field, Signature

HIDDEN = HiddenFields(["Pin", "card", "é"])
TASK = PayloadMask(HIDDEN, Signature())
TEXT = (
    r'{"a": "\"pin\": 1", "PIN": "S\"S}", "b": [{"card": {"S": ["S]", 7]}}, {"p\u0069n": 7.70}], "\u00e9":7, "c": 1.10}'
)


def test_values_are_masked_at_any_depth_and_everything_else_stays():
    assert HIDDEN.mask(TEXT) == (
        r'{"a": "\"pin\": 1", "PIN": "(hidden 1)", "b": [{"card": "(hidden 2)"}, {"p\u0069n": "(hidden 3)"}], '
        r'"\u00e9":"(hidden 4)", "c": 1.10}'
    )
    assert TASK.restore(HIDDEN.mask(TEXT), TEXT) == TEXT


def test_no_beginning_of_a_text_shows_a_hidden_value():
    for end in range(len(TEXT)):
        assert not {"S", "7"} & set(HIDDEN.mask(TEXT[:end])), TEXT[:end]


def test_a_value_follows_its_mask_when_an_item_is_removed():
    original = '[{"to": "ann", "pin": 1}, {"to": "bob", "pin": 2}]'
    edited = json.dumps([*json.loads(HIDDEN.mask(original))[1:], {"pin": 3}])
    assert TASK.restore(edited, original) == '[{"to": "bob", "pin": 2}, {"pin": 3}]'


@pytest.mark.parametrize("edited", ['{"note": "(hidden 1)"}', '{"card": "(hidden 1)"}', '{"pin": "(hidden 2)"}'])
def test_a_mask_that_stands_for_nothing_is_refused(edited):
    with pytest.raises(PayloadError, match="stands for no hidden value"):
        TASK.restore(edited, '{"pin": 1}')


@pytest.mark.parametrize(
    ("condition", "tests"), [("a.0.PIN=1", True), ("card.x=1", True), ('a={"pin": 1}', True), ("a=pin", False)]
)
def test_conditions_that_could_confirm_a_guess(condition, tests):
    assert HIDDEN.is_tested_by(PayloadMatch.parse(condition)) is tests


CALL = '{"args": ["ann", "s3cret", [7]], "kwargs": {"pin": 1}}'


@pytest.mark.parametrize(
    ("signature", "shown"),
    [
        (Signature(layout="django", positions=("user", "PIN", "size")), ["ann", "(hidden 1)", [7]]),
        (Signature(layout="celery", positions=("user",)), ["ann", "(hidden 1)", "(hidden 2)"]),
        (None, ["(hidden 1)", "(hidden 2)", "(hidden 3)"]),
        (Signature(), ["ann", "s3cret", [7]]),
    ],
)
def test_a_positional_argument_is_hidden_unless_it_is_known_to_have_another_name(signature, shown):
    task = PayloadMask(HIDDEN, signature)
    assert json.loads(task.mask(CALL))["args"] == shown
    assert task.restore(task.mask(CALL), CALL) == CALL
    assert PayloadMask(HiddenFields(), signature).mask(CALL) == CALL


def test_no_beginning_of_a_call_shows_a_hidden_argument():
    task = PayloadMask(HIDDEN, None)
    assert not any("s3" in task.mask(CALL[:end]) for end in range(len(CALL)))


def test_a_positional_mask_cannot_move_to_an_argument_that_is_shown():
    task = PayloadMask(HIDDEN, Signature(layout="django", positions=("user", "pin")))
    with pytest.raises(PayloadError, match="stands for no hidden value"):
        task.restore('{"args": ["(hidden 1)", "x"]}', CALL)


def test_celerys_texts_and_the_call_in_an_on_failure_job_are_hidden():
    text = json.dumps({"argsrepr": "('s3cret',)", "kwargsrepr": "{'pin': 4711}"})
    mask = JobMask(PayloadMask(HIDDEN, Signature(layout="celery")), text)
    assert mask.payload(text) == '{"argsrepr": "(hidden 1)", "kwargsrepr": "(hidden 2)"}'
    assert mask.text("pin 4711 or s3cret") == "pin (hidden) or (hidden)"
    assert "s3cret" not in TASK.mask(f'{{"error": "bad s3cret", "payload": {CALL}}}')


def test_a_field_is_hidden_under_each_of_its_aliases():
    signature = Signature(Field(fields={"users": Field(each=Field(fields={"pin": Field(aliases=("code",))}))}))
    assert PayloadMask(HIDDEN, signature).mask('{"users": [{"code": 1}]}') == '{"users": [{"code": "(hidden 1)"}]}'


def test_a_field_that_quotes_a_hidden_one_is_masked_and_restored_only_while_it_stays_hidden():
    original = '{"url": "ftp://ann:s3cret@host", "pin": "s3cret"}'
    assert TASK.mask(original) == '{"url": "(hidden 1)", "pin": "(hidden 2)"}'
    assert TASK.restore(TASK.mask(original), original) == original
    with pytest.raises(PayloadError, match="changed or removed"):
        TASK.restore('{"url": "(hidden 1)"}', original)


def test_the_values_of_all_of_a_jobs_json_are_masked_in_its_texts_and_its_other_json():
    mask = JobMask(TASK, '{"card": {"number": 42424242}}', ['{"pin": "s3\\"cret"}'])
    assert mask.text('42424242 s3"cret number') == "(hidden) (hidden) number"
    assert json.loads(mask.json('{"42424242": [42424242, "a s3\\"cret", 1.10], "pin": 5}')) == {
        "(hidden)": ["(hidden)", "a (hidden)", 1.1],
        "pin": "(hidden 1)",
    }
    assert mask.json('{"a": "it was 424242') == '{"a": "it was (hidden)"'
    assert mask.response('{"pin": 9, "got": 42424242}') == '{"pin": "(hidden 1)", "got": (hidden)}'


@pytest.mark.parametrize(("payload", "others"), [(None, []), ("{}", None)])
def test_a_job_whose_values_are_not_known_shows_no_text(payload, others):
    assert "s3cret" not in JobMask(TASK, payload, others).text("s3cret")


@pytest.mark.parametrize(
    ("names", "is_hidden"),
    [
        (["amount", "args", "args[0]", "__sealed__"], False),
        (["user", "CARD"], True),
        ([r"\u00e9"], True),
        (["args", "args[1]"], True),
        (["args", "args[*]"], True),
        (["kwargsrepr"], True),
        (["payload", "args"], True),
        ([None], True),
    ],
)
def test_a_removed_field_counts_only_if_it_may_be_hidden(names, is_hidden):
    task = PayloadMask(HIDDEN, Signature(Field(), "django", positions=("amount", "card")))
    assert task.hides_any(names) is is_hidden
