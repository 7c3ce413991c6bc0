"""The arguments of a call become a payload, and the payload becomes a call again."""

import inspect
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import msgspec
import pytest

from rota.errors import PayloadError, SettingsError
from rota.queue.job import BatchCounts
from rota.worker.handlers.task_arguments import Argument, Arguments
from tests.unit.queue.stored_job import A


@dataclass
class Tick:
    due_at: str
    run: int


def arguments(function, whole=()):
    return Arguments(function, inspect.signature(function), kind="work", whole=whole)


def everything(a, b=2, /, c=3, *rest, d=4, **extra): ...
def simple(user_id: int, note: str = ""): ...


def test_only_given_arguments_get_a_field_and_extra_keywords_get_their_own():
    assert arguments(everything).by_name([1], {}) == {"a": 1}
    named = arguments(everything).by_name([1, 2, 3, 4, 5], {"z": 6})
    assert named == {"a": 1, "b": 2, "c": 3, "rest": (4, 5), "z": 6}


@pytest.mark.parametrize(
    ("function", "named", "call"),
    [
        (everything, {"a": 1, "c": 9}, ([1, 2, 9], {})),
        (everything, {"a": 1, "rest": [7, 8]}, ([1, 2, 3, 7, 8], {})),
        (everything, {"a": 1, "b": 5, "d": 6, "z": 7}, ([1, 5], {"d": 6, "z": 7})),
        (lambda a=1, b=2: None, {"b": 9}, ([], {"b": 9})),
    ],
)
def test_a_default_fills_a_gap_only_where_a_keyword_cannot(function, named, call):
    assert arguments(function).for_call(named) == call


@pytest.mark.parametrize(
    ("annotation", "value", "text"),
    [(str, A, f'"{A}"'), (str | Path, Path("a.txt"), '"a.txt"'), (int | None, None, "null"), (bytes, b"hi", '"aGk="')],
)
def test_the_stored_text_of_an_argument(annotation, value, text):
    assert Argument(annotation).encode(value) == text


@pytest.mark.parametrize(("annotation", "value"), [(str, b"hi"), (int, A), (int, True), (list[int], ["7"])])
def test_a_value_that_would_arrive_as_something_else_is_refused(annotation, value):
    with pytest.raises(PayloadError):
        Argument(annotation).encode(value)


def test_a_string_is_not_taken_for_base64_unless_the_parameter_takes_strings():
    def upload(data: bytes = b"", text: str = ""): ...

    assert arguments(upload).by_name([b"hi", "aGk="], {}) == {"data": b"hi", "text": "aGk="}
    with pytest.raises(PayloadError, match="Expected `bytes`, got `str`") as caught:
        arguments(upload).by_name(["aGk="], {})
    assert caught.value.path == "$.data"


def test_a_default_of_none_makes_a_parameter_optional():
    def notify(user_id: int = None): ...  # noqa: RUF013

    assert arguments(notify).decoder()('{"user_id": null}') == {"user_id": None}


def test_an_error_does_not_show_the_defaults():
    with pytest.raises(PayloadError, match=r"work\(user_id, token\): missing") as caught:
        arguments(lambda user_id, token="secret": None).encode({})
    assert caught.value.path == "$.user_id"


def test_the_fields_that_rota_adds_reach_only_a_task_that_takes_them():
    text = '{"user_id": 7, "batch": {}, "due_at": "noon"}'
    assert arguments(simple).decoder()(text) == {"user_id": 7}
    assert arguments(lambda user_id, due_at: None).decoder()(text) == {"user_id": 7, "due_at": "noon"}


def test_a_task_may_take_a_part_of_a_failure_but_must_take_all_of_another_payload():
    decode = arguments(lambda job_id: None).decoder()
    assert decode('{"job_id": 7, "fingerprint": "f", "failed_at": "noon"}') == {"job_id": 7}
    with pytest.raises(PayloadError, match="no parameter 'fingerprint'"):
        decode('{"job_id": 7, "fingerprint": "f"}')


def test_a_parameter_of_one_of_rotas_classes_takes_the_whole_payload_or_its_own_field():
    def on_tick(tick: Tick | None): ...

    whole = arguments(on_tick, whole=[Tick])
    text = whole.encode(Tick("noon", 2))
    assert text == '{"due_at":"noon","run":2}'
    assert whole.decoder()(text) == whole.decoder()(f'{{"tick": {text}}}') == {"tick": Tick("noon", 2)}


def test_a_parameter_is_missing_from_a_payload_unless_it_is_a_field_the_whole_or_optional():
    def on_tick(run, tick: "Tick", user_id, note=""): ...

    assert arguments(on_tick).missing_from(Tick) == ["user_id"]


def test_a_follow_up_leaves_the_argument_batch_to_rota():
    def counts(batch: BatchCounts | None = None): ...
    def clashes(batch: int = 0): ...

    assert arguments(counts).for_batch("{}") == arguments(simple).for_batch("{}") == "{}"
    for function, text in ((counts, '{"batch": null}'), (clashes, "{}")):
        with pytest.raises(PayloadError, match="cannot follow a batch"):
            arguments(function).for_batch(text)


def test_an_annotation_is_resolved_on_first_use():
    def late(order: Annotated[str, msgspec.Meta(gt=1)]): ...

    payload_type = arguments(late)
    with pytest.raises(SettingsError, match=r"parameter 'order' of task 'work' cannot be used"):
        payload_type.decoder()


def test_an_empty_object_is_not_taken_for_none():
    def work(tick: Tick | None = None): ...

    with pytest.raises(PayloadError, match="due_at"):
        arguments(work).decoder()('{"tick": {}}')
