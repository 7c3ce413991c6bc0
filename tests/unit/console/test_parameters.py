"""Query strings, forms and JSON bodies become typed parameters, or an error that names the field."""

from datetime import UTC, datetime
from typing import Annotated
from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Meta, Raw

from rota.console.parameters import Name, Params, Seconds, Verbatim, from_json, from_text, split_fields
from rota.console.problems import Problem
from rota.queue.job import State

ID = UUID("0192f0c1-7b5e-7c3a-9d41-3f6a2b8c5e70")
NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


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


def parse(query):
    return from_text(Sample, split_fields(query.encode()))


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("kind=&limit=+&since=&other=1", {}),
        ("kind=+gr%C3%BC%C3%9Fe+&limit=+7", {"kind": "grüße", "limit": 7}),
        ("state=FAILED&state=&state=done", {"state": [State.FAILED, State.DONE]}),
        ("delay_s=1h30m", {"delay_s": 5400}),
        ("since=2026-01-31T12:00", {"since": NOON}),
        ("since=2026-01-31 12:00:00", {"since": NOON}),
        ("since=2026-01-31T14:00:00+02:00", {"since": NOON}),
        (f"id={str(ID).upper()}%0D%0A", {"id": ID}),
        ("on=false&on=on", {"on": True}),
        ("password=+a+", {"password": " a "}),
        ('payload={"n":1.10}', {"payload": Raw(b'{"n":1.10}')}),
    ],
)
def test_text_is_accepted_as_people_type_it(query, expected):
    assert parse(query) == Sample(**expected)


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("limit=0", "Invalid limit: use at least 1."),
        ("limit=1.5", "Invalid limit: expected a whole number."),
        ("kind=" + "k" * 201, "Invalid kind: use at most 200 characters."),
        ("kind=a%00", "Invalid kind: it contains a NUL character."),
        ("state=late", "Invalid state: use one of queued, leased, done, failed, cancelled, expired."),
        ("delay_s=soon", "Invalid delay_s: use a duration such as 30s, 5m, 1h30m or 7d."),
        ("since=0001-01-01", "Invalid since: use a year from 2 to 9998."),
        ("since=noon", "Invalid since: expected a time such as 2026-01-31T14:00:00Z."),
    ],
    ids=lambda value: value[:20],
)
def test_bad_text_names_its_field(query, message):
    with pytest.raises(Problem) as raised:
        parse(query)
    assert (raised.value.status, raised.value.field, str(raised.value)) == (400, query.partition("=")[0], message)


def test_spaces_around_a_text_in_a_json_body_are_ignored_as_in_a_form():
    body = b'{"kind": " mail\\r\\n", "password": " a ", "payload": " b "}'
    assert from_json(Sample, body, path={}) == Sample(kind="mail", password=" a ", payload=Raw(b'" b "'))
    with pytest.raises(Problem, match="Invalid kind: use at least 1"):
        from_json(Sample, b'{"kind": " "}', path={})


def test_endless_nesting_in_a_form_is_refused():
    """The depth at which the parser gives up depends on the version of Python."""
    with pytest.raises(Problem, match="Invalid payload: "):
        parse("payload=" + "[" * 1_000_000)


def test_an_integer_in_a_query_is_never_rounded():
    assert parse("limit=1e1").limit == parse("limit=10.0").limit == 10
    for text in ("1.0000000000000001", "1e400", "1.e", "true"):
        with pytest.raises(Problem) as raised:
            parse(f"limit={text}")
        assert raised.value.field == "limit"


def test_a_json_body_is_merged_with_the_path():
    body = b'\xef\xbb\xbf{"kind": "a\\\\u0000", "payload": 1e400}\r\n'
    assert from_json(Sample, body, path={"id": str(ID)}) == Sample(kind="a\\u0000", payload=Raw(b"1e400"), id=ID)
    assert from_json(Sample, b"", path={}) == Sample()


@pytest.mark.parametrize(
    ("body", "field"),
    [
        (b"[]", "body"),
        (b'{"kind": "a", "kind": "b"}', "body"),
        (b'{"kinds": "a"}', "kinds"),
        (b'{"limit": "7"}', "limit"),
        (b'{"kind": "\\u0000"}', "kind"),
        (b'{"payload": "\xff"}', "payload"),
        pytest.param(b'{"payload": ' + b"[" * 1_000_000, "body", id="nested"),
    ],
)
def test_a_bad_json_body_names_its_field(body, field):
    with pytest.raises(Problem) as raised:
        from_json(Sample, body, path={})
    assert (raised.value.status, raised.value.field) == (400, field)


@settings(derandomize=True, max_examples=300)
@given(
    st.sampled_from(Sample.__struct_fields__), st.text() | st.text("-+0123456789eT:. Zinfa", min_size=1, max_size=30)
)
def test_any_text_is_accepted_or_refused_by_name(name, text):
    try:
        assert isinstance(from_text(Sample, [(name, text)]), Sample)
    except Problem as problem:
        assert problem.field == name
