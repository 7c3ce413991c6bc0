"""Notes restore a value only while they still describe it and its class."""

from typing import Annotated, Generic, TypeVar
from uuid import UUID, uuid4

import pytest
from pydantic import AfterValidator, BaseModel, Field, SecretStr, create_model

import rota
from rota.queue.payloads.note import NO_NOTE, Note, merged_notes, parse_notes
from rota.queue.payloads.noted import ReceivedJson, decoder, json_values, note_of, noted, notes_of, with_its_notes
from rota.queue.payloads.payload_type import PayloadType

Cents = Annotated[int, AfterValidator(lambda euros: euros * 100)]
T = TypeVar("T")


def model(name="Price", /, **fields):
    return create_model(name, **{key: one if isinstance(one, tuple) else (one, ...) for key, one in fields.items()})


def sent(value, annotation=None):
    return PayloadType(annotation or type(value)).encode(value)


@pytest.mark.parametrize("value", [{"id": 1, "name": "a"}, {"ids": [1, 2], "user": {"id": 1}}, [1, "a"], "a"])
def test_a_value_that_jsonb_keeps_has_no_notes(value):
    assert notes_of(sent(value)) is None


def test_an_edited_field_is_validated_and_the_others_are_kept():
    price = model(net=Cents, tax=Cents)
    edited = noted('{"net": 7, "tax": 200}', notes_of(sent(price(net=1, tax=2))))
    assert decoder(price)(edited) == price(net=7, tax=2)


def test_a_later_version_of_a_class_applies_its_new_rules():
    text = sent(model(net=Cents, name=str)(net=1, name="pen"))
    later = model(net=Cents, name=Annotated[str, AfterValidator(str.upper)], count=(int, 1))
    assert dict(decoder(later)(text)) == {"net": 100, "name": "PEN", "count": 1}
    for stricter in (model(net=Cents, name=int), model(net=Cents, name=str, count=int)):
        with pytest.raises(rota.PayloadError):
            decoder(stricter)(text)


def test_a_renamed_class_does_not_convert_again():
    assert decoder(model("Cost", net=Cents))(sent(model(net=Cents)(net=1))).net == 100


def test_a_subclass_that_the_reader_lacks_is_an_error():
    base = model(net=int)
    text = sent(create_model("Offer", __base__=base, discount=(int, ...))(net=9, discount=2), base)
    with pytest.raises(rota.PayloadError, match="Offer, which this process has not imported"):
        decoder(model(net=int))(text)
    added = sent([create_model("Offer", __base__=base, discount=(int, ...))(net=9, discount=2)], list[base])
    merged = noted('[{"net": 1}, {"net": 9, "discount": 2}]', merged_notes(None, notes_of(added), [2], [1, 2], {}))
    with pytest.raises(rota.PayloadError, match="has not imported"):
        decoder(list[model(net=int)])(merged)


def test_generic_models_unions_and_private_attributes_are_restored():
    class Price(BaseModel):
        net: Cents
        _label: str

        def model_post_init(self, _context):
            self._label = f"{self.net} cents"

    class Page(BaseModel, Generic[T]):
        first: T
        total: int = 1

        @classmethod
        def model_construct(cls, **values):  # as in OpenAI's SDK
            return super().model_construct(**values)

    for page in (Page(first=Price(net=1)), Page.model_construct(first=Price(net=1), total=None)):
        got = decoder(Page[Price])(sent(page, Page[Price]))
        assert (got.first._label, got.total) == ("100 cents", page.total)
    credit, debit = model("Credit", net=int), model("Debit", net=int)
    assert type(decoder(credit | debit)(sent(debit(net=1), credit | debit))) is debit


def test_a_snapshot_neither_stores_a_secret_nor_replaces_it():
    users = ["ada"]
    known = Annotated[str, AfterValidator(lambda name: users[users.index(name)])]
    decode = decoder(model("Login", user=known, token=SecretStr, id=(UUID, Field(default_factory=uuid4))))
    first = decode(text := ReceivedJson('{"user": "ada", "token": "hunter2"}', NO_NOTE))
    assert "hunter2" not in text.new_notes()
    assert decode(noted(text, text.new_notes())) == first
    users.clear()
    with pytest.raises(rota.PayloadError):
        decode(noted(text, text.new_notes()))


@pytest.mark.parametrize("notes", [None, Note()])
def test_text_without_notes_stays_a_plain_string(notes):
    text = noted("{}", notes)
    assert type(text) is str and note_of(text) is NO_NOTE
    assert with_its_notes(text) == ("{}", None)


def test_notes_leave_the_text_for_a_statement_and_order_its_keys():
    text = noted('{"a": 1, "bb": 2}', '{"o":["bb","a"]}')
    plain, notes = with_its_notes(text)
    assert (type(plain), notes) == (str, '{"o":["bb","a"]}')
    assert list(json_values(text)) == ["bb", "a"]


def test_a_type_without_code_takes_no_snapshot():
    text = ReceivedJson('{"net": 1}', NO_NOTE)
    decoder(model(net=int))(text)
    assert text.new_notes() is None


def test_a_snapshot_is_stored_once_and_has_text_only_if_validation_changes_the_value():
    decode = decoder(model(net=Cents))
    for stored, received in (('{"net": 1}', '{"net":100}'), ('{"net": 0}', None)):
        first = ReceivedJson(stored, NO_NOTE)
        decode(first)
        note = parse_notes(first.new_notes())
        assert note.snapshot.text == received
        replay = ReceivedJson(stored, note)
        decode(replay)
        assert replay.new_notes() is None


def test_the_snapshot_of_a_field_is_stored_with_the_whole_value():
    whole = ReceivedJson('{"price": {"net": 1}}', NO_NOTE)
    decoder(model(net=Cents))(whole.part("price", '{"net": 1}'))
    assert parse_notes(whole.new_notes()).part("price").snapshot.text == '{"net":100}'
