"""The order of keys is noted only if jsonb would change it, and is restored from the note."""

import json

import pytest

from rota.queue.payloads.dict_order import in_order, note_on_keys, text_in_order
from rota.queue.payloads.note import NO_NOTE, Note
from rota.queue.payloads.noted import note_of
from rota.queue.payloads.writer import write_result

B_FIRST = Note(order=("b", "a"))
MANY = tuple(map(str, range(60)))


@pytest.mark.parametrize("keys", [(), ("a", "b"), ("z", "aa"), ("zz", "é"), MANY])
def test_keys_in_order_of_length_and_bytes_need_no_note(keys):
    assert note_on_keys(keys) is NO_NOTE


@pytest.mark.parametrize("keys", [("b", "a"), ("aa", "z"), ("é", "zz"), MANY[::-1]])
def test_any_other_order_is_noted(keys):
    assert note_on_keys(keys) == Note(order=keys)


def test_nested_objects_are_noted_at_their_key_or_index():
    note = note_of(write_result({"rows": [1, {"b": 1, "a": 2}], "id": 1}))
    assert note == Note(order=("rows", "id"), parts={"rows": Note(parts={"1": B_FIRST})})
    assert note_of(write_result("ba")) is NO_NOTE


@pytest.mark.parametrize(
    ("value", "note", "expected"),
    [
        ({"a": 1, "b": 2}, B_FIRST, '{"b": 2, "a": 1}'),
        ({"0": 0, "a": 1, "b": 2}, B_FIRST, '{"b": 2, "a": 1, "0": 0}'),
        ({"a": 1}, B_FIRST, '{"a": 1}'),
        ([{"a": 1, "b": 2}, 3], Note(each=B_FIRST), '[{"b": 2, "a": 1}, 3]'),
        ({"a": 1, "b": 2}, Note(type="shop:Prices", parts={"root": B_FIRST}), '{"b": 2, "a": 1}'),
        ({"a": 1, "b": 2}, Note(parts={"root": B_FIRST}), '{"a": 1, "b": 2}'),
        (["a", "b"], B_FIRST, '["a", "b"]'),
    ],
    ids=["same keys", "added key", "removed key", "items", "root model", "removed key root", "other type"],
)
def test_the_noted_order_is_restored(value, note, expected):
    assert json.dumps(in_order(value, note)) == expected


@pytest.mark.parametrize("note", [Note(each=B_FIRST), Note(parts={"0": B_FIRST})])
def test_reordered_text_keeps_all_digits(note):
    assert text_in_order('[{"a": 0.10000000000000000001, "b": 2}]', note) == '[{"b":2,"a":0.10000000000000000001}]'


def test_text_is_not_parsed_without_a_noted_order():
    assert text_in_order('[ {"a": 1} ]', Note(each=Note(type="shop:Price"))) == '[ {"a": 1} ]'
