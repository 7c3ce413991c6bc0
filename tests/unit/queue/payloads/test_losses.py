"""A part that cannot be stored is an error for its sender, and a stand-in for the reader of a result."""

from typing import Any

import pytest

import rota
from rota.queue.payloads.losses import Lost, stand_in
from rota.queue.payloads.writer import write_result
from tests.unit.queue.payloads.test_payload_type import LOGIN, Hidden, Login, Private, Rounded, received, with_user
from tests.unit.queue.payloads.test_writer import REFUSALS, argument, metadata, result, signal, step

COLLIDING = {1: "a", "1": "b"}


@pytest.mark.parametrize("route", [argument, received, signal, metadata])
@pytest.mark.parametrize(
    ("value", "reason"),
    [
        (LOGIN, r"\.token is a secret"),
        (Hidden(note="hunter2"), r"\.note is left out"),
        (with_user(), r"\._user is a private attribute"),
        (Rounded(price=1.25), r"\.price changes when"),
        (COLLIDING, " has keys that become the same string"),
    ],
)
def test_a_sender_gets_an_error_with_the_path(route, value, reason):
    with pytest.raises(REFUSALS, match=rf"\.v\[1\]{reason}") as refused:
        route(Any, {"v": [1, value]})
    assert "hunter2" not in str(refused.value)


@pytest.mark.parametrize("route", [step, result])
@pytest.mark.parametrize("is_declared", [True, False])
@pytest.mark.parametrize(
    ("value", "name", "reason"),
    [
        (Hidden(note="a"), "note", "is left out"),
        (with_user(), "_user", "is a private attribute"),
        (Rounded(price=1.25), "price", "changes when"),
    ],
)
def test_only_the_use_of_a_lost_field_of_a_result_fails(route, is_declared, value, name, reason):
    number, got = route(tuple[int, type(value)] if is_declared else Any, (7, value))
    assert (number, type(got)) == (7, type(value))
    with pytest.raises(rota.PayloadError, match=f"was not stored, because it {reason}"):
        str(getattr(got, name))


@pytest.mark.parametrize(("annotation", "value"), [(Any, [COLLIDING]), (list[str], [b"a"])])
def test_a_step_is_not_refused_for_an_item_that_json_changes(annotation, value):
    assert [type(item) for item in step(annotation, value)] == [Lost]


def test_a_result_of_a_job_is_refused_if_its_keys_collide():
    with pytest.raises(rota.PayloadError, match=r"\$\[0\] has keys that become the same string"):
        write_result([COLLIDING])


@pytest.mark.parametrize("annotation", [Any, Login])
def test_a_secret_in_the_result_of_a_job_is_an_error_for_its_reader(annotation):
    assert "hunter2" not in write_result(LOGIN)
    with pytest.raises(rota.PayloadError, match="was not stored, because it is a secret"):
        result(annotation, LOGIN).token.get_secret_value()


@pytest.mark.parametrize("route", [argument, signal, step, result])
@pytest.mark.parametrize("value", [Hidden(), {1: "a"}])
def test_a_default_that_is_left_out_is_no_loss(route, value):
    assert route(Any, value) == value
    assert route(Private, Private())._user == 0


@pytest.mark.parametrize(
    "use", [bool, len, list, str, int, hash, lambda it: it == 1, lambda it: 1 + it, lambda it: it[0], lambda it: it.get]
)
def test_a_stand_in_refuses_every_use_except_its_repr(use):
    lost = stand_in("excluded", "note")
    assert repr(lost) == "<not stored>"
    with pytest.raises(rota.PayloadError, match=r"^The field 'note' of a result was not stored, because it is left"):
        use(lost)
