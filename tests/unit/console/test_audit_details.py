"""The parameters of an action that the audit log stores."""

from datetime import datetime
from typing import Annotated
from uuid import UUID

from msgspec import UNSET, Meta, Raw, defstruct

from rota.console.audit_details import details_of
from rota.console.parameters import Name, Params, Seconds, Verbatim
from rota.queue.job import State

ID = UUID("0192f0c1-7b5e-7c3a-9d41-3f6a2b8c5e70")


class Sample(Params):
    kind: Name = "any"
    state: list[State] = []  # noqa: RUF012 - msgspec copies it
    limit: Annotated[int, Meta(ge=1, le=100)] = 50
    delay_s: Seconds | None = None
    since: datetime | None = None
    id: UUID | None = None
    on: bool = False
    password: Verbatim = ""
    payload: Raw = Raw(b"{}")


def test_the_audit_log_gets_no_secrets_or_payloads():
    details = details_of(Sample(password="hunter2", id=ID, state=[State.DONE] * 101), private=["kind"])
    assert details == {
        "kind": "(hidden)",
        "state": [*["done"] * 100, "and 1 more"],
        "limit": 50,
        "id": str(ID),
        "on": False,
        "password": "(hidden)",
        "payload": "(hidden)",
    }


def params(**values):
    return defstruct("Given", list(values), bases=(Params,))(**values)


def test_unset_and_empty_parameters_are_left_out_but_zero_and_false_are_kept():
    given = params(none=None, unset=UNSET, text="", items=[], pair=(), token="", zero=0, off=False)
    assert details_of(given) == {"zero": 0, "off": False}


def test_a_private_word_hides_a_parameter_only_as_a_whole_part_of_its_name():
    given = params(new_password="a", event_data="b", payloads=True, database="eu")
    assert details_of(given) == {
        "new_password": "(hidden)",
        "event_data": "(hidden)",
        "payloads": True,
        "database": "eu",
    }


def test_raw_json_is_hidden_under_any_name():
    assert details_of(params(value=Raw(b"1"))) == {"value": "(hidden)"}


def test_nested_parameters_follow_the_same_rules():
    given = params(filter=params(kind="mail", url="https://example.com/key", payload=["a=1"], tenant=None))
    assert details_of(given, private=["url"]) == {"filter": {"kind": "mail", "url": "(hidden)", "payload": "(hidden)"}}


def test_texts_are_cut_also_inside_a_list_and_a_full_list_has_no_note():
    details = details_of(params(reason="r" * 501, names=("n" * 501,) * 100))
    assert details == {"reason": "r" * 500, "names": ["n" * 500] * 100}
