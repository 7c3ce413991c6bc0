"""A step's result that JSON changes fails no job that ignores it, and misleads none that reads it."""

import json
from base64 import b64decode
from dataclasses import dataclass, make_dataclass
from random import Random
from typing import Any

import pydantic
import pytest

import rota
from rota.interfaces.sessions import Stat, marked
from rota.steps.replay import run_again
from rota.steps.result_notes import notes_on, with_notes
from rota.steps.results import encode_result, signature_of
from rota.testing import in_memory


@dataclass(frozen=True, slots=True)
class Event:
    id: int


@dataclass(frozen=True, slots=True)
class Paid(Event):
    cents: int


@dataclass(frozen=True, slots=True)
class Refunded(Event):
    cents: int


class Pet(pydantic.BaseModel):
    pass


Cat, Dog = (pydantic.create_model(name, __base__=Pet, age=(int, ...)) for name in ("Cat", "Dog"))
OUTPUT = b"a b\nc\n"
AS_BYTES = [len, list, lambda it: it == OUTPUT, lambda it: it.strip(), lambda it: it.splitlines(), lambda it: it[0]]
# A type, a value, ways to read it, and whether they give the right answer.
CASES = [
    (bytes, OUTPUT, AS_BYTES, True),
    (Any, OUTPUT, AS_BYTES, True),
    (str, bytearray(OUTPUT), AS_BYTES, False),
    (Event, Paid(1, 5), [repr], True),
    (Event | None, Refunded(1, 5), [repr], True),
    (Pet, Dog(age=3), [repr], True),
    (Any, {1: "a", "1": "b"}, [len, str, lambda it: it.get(1)], False),
]


@pytest.mark.parametrize("seed", range(64))
async def test_a_result_is_right_or_fails_only_its_reader(seed):
    random, app, effects = Random(seed), rota.App(settings=rota.Settings()), []
    annotation, value, readers, is_right = CASES[seed % len(CASES)]
    read = random.choice(readers)
    expected, keys = read(value), random.choices([0, 1, "key"], k=random.randrange(3))
    for key in reversed(keys):
        annotation, value = {
            0: (list[annotation], [value]),
            1: (tuple[int, annotation], (7, value)),
            "key": (dict[str, annotation], {"key": value}),
        }[key]

    async def work():
        effects.append("ran")
        return value

    @app.job
    async def flow(ctx, reads: bool):
        result = await ctx.step("work", work, type=annotation)
        for key in keys:
            result = result[key]
        return not reads or read(result) == expected

    with in_memory(app, replay_steps=random.random() < 0.5) as queue:
        ignores, reads = await app.enqueue(flow, False), await app.enqueue(flow, True)
        await queue.drain()
        assert await app.result(ignores, timeout_s=0) and len(effects) == 2
        if is_right:
            assert await app.result(reads, timeout_s=0)
        else:
            assert "was not stored, because it" in queue.job(reads.id).last_error


def test_declaring_the_type_repairs_a_result_that_an_older_release_has_stored():
    text = '"YSBiCmMK"'
    assert with_notes("work", signature_of("work", int, bytes).decode(text), text, '{"$":"bytes"}') == OUTPUT


def stored_and_read(value, annotation):
    """Returns the notes of a result, and the result as the task receives it."""
    signature = signature_of("work", int, annotation)
    text = encode_result("work", value, signature.plan)
    notes = notes_on(value, text, signature)
    return notes and json.loads(notes), with_notes("work", signature.decode(text), str(text), notes or "{}")


@pytest.mark.parametrize(("value", "annotation"), [([1], Any), (OUTPUT, bytes)])
def test_a_result_that_json_keeps_has_no_notes(value, annotation):
    assert stored_and_read(value, annotation) == (None, value)


def test_a_declared_record_is_noted_for_the_doctor():
    assert stored_and_read(Event(1), Event) == ({"declared": f"{__name__}:Event"}, Event(1))


def test_a_subclass_needs_no_note_under_its_path():
    notes, got = stored_and_read([Event(1), Paid(2, 5)], list[Event])
    assert [path for path in notes if path[0] == "$"] == []
    assert got == [Event(1), Paid(2, 5)]


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("Paid", '{"id":1,"cents":5}', Paid(1, 5)),
        ("Refunded", '{"id":1,"cents":5}', Refunded(1, 5)),
        ("Removed", '{"id":1,"cents":5}', Event(1)),
        ("Paid", '{"id":1}', Event(1)),
    ],
)
def test_the_note_of_a_subclass_applies_only_if_it_fits_the_code(name, text, expected):
    assert with_notes("work", Event(1), text, json.dumps({"$": f"{__name__}.{name}"})) == expected


def test_the_note_of_a_subclass_names_its_latest_class():
    base = make_dataclass("Base", [])
    _old, new = (make_dataclass("Child", [], bases=(base,)) for _ in range(2))
    assert type(with_notes("work", base(), "{}", json.dumps({"$": f"{new.__module__}.Child"}))) is new
    only = make_dataclass("Only", [], bases=(base,))
    assert type(with_notes("work", base(), "{}", json.dumps({"$": f"{only.__module__}.Only"}))) is only


def test_a_result_that_cannot_be_read_back_gets_no_notes():
    assert notes_on("text", '"text"', signature_of("work", int, int)) is None


def read_old(text, notes):
    """Returns a result without a type that a release before 0.8 has stored."""
    return with_notes("work", json.loads(text), text, notes)


def test_the_bytes_of_an_older_release_work_as_base64_text():
    text, empty, plain = read_old('["eA==","","eA=="]', '{"$[0]":"bytes","$[1]":"bytes"}')
    assert b64decode(text) == b"x"
    assert stored_and_read({"output": [text, None]}, Any)[1] == {"output": ["eA==", None]}
    assert (text == plain, text != plain, text != "other", bool(text), bool(empty)) == (True, False, True, True, False)
    assert (text.strip("e="), text.rstrip("e="), {plain: 1}[text]) == ("A", "eA", 1)


@pytest.mark.parametrize("read", [*AS_BYTES, lambda it: it.rstrip(), lambda it: it != OUTPUT])
def test_base64_text_refuses_to_be_used_as_bytes(read):
    with pytest.raises(rota.StepError) as refused:
        read(read_old('["YSBiCmMK"]', '{"$[0]":"bytes"}')[0])
    assert str(refused.value) == (
        "$[0] in the result of step 'work' was binary, and is Base64 text. Declare its type, as with type=bytes, and "
        "retry."
    )


def test_a_mapping_of_an_older_release_that_has_lost_entries_refuses_every_use():
    got = read_old('[{"1":"b"}]', '{"$[0]":"colliding keys"}')
    with pytest.raises(rota.StepError) as refused:
        got[0].items()
    assert str(refused.value) == (
        "$[0] in the result of step 'work' has lost entries whose keys are equal in JSON. Use string keys, and "
        + run_again()
    )


def test_an_op_result_of_this_machine_keeps_its_origin():
    notes, got = stored_and_read([marked(Stat(True, 1), from_runner) for from_runner in (True, False)], list[Stat])
    assert (notes["local"], [result.from_runner for result in got]) == (["$[1]"], [True, False])
