"""The arguments of `app.webhooks`, as pure functions. Nothing here opens a socket."""

from datetime import UTC, datetime, timedelta
from functools import partial
from types import SimpleNamespace
from uuid import UUID

import pytest
from msgspec import Raw

from rota.errors import WebhookError
from rota.webhooks import arguments
from rota.webhooks.addresses import AddressRule
from rota.webhooks.records import DeliveryState

ID = UUID("0192f0c1-7b5e-7c3a-9d41-3f6a2b8c5e70")
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
LONGEST_URL = "https://example.com/".ljust(2000, "a")
CHECKS = {
    "description": partial(arguments.text, "description"),
    "event_types": arguments.event_types,
    "owners": arguments.owners,
    "tenant": arguments.tenant,
    "rate_per_second": arguments.rate_per_second,
    "type": lambda value: arguments.event(value, None, None)[0],
    "data": lambda value: arguments.event("order.paid", value, None)[1],
    "id": partial(arguments.uuid, "id"),
    "state": partial(arguments.states, default=[DeliveryState.FAILED]),
    "limit": arguments.limit,
    "overlap_s": arguments.overlap_s,
    "since": partial(arguments.id_at, "since"),
}


def names(count):
    return [f"n{number}" for number in range(count)]


def short(value):
    return ascii(value)[:30]


@pytest.mark.parametrize(
    ("field", "given", "checked"),
    [
        ("description", f"\ufeff {'x' * 500}\r\n", "x" * 500),
        ("event_types", "order.*, *\r\nuser:a/b-c,,order.*", ["order.*", "*", "user:a/b-c"]),
        ("event_types", names(100), names(100)),
        ("owners", "", []),
        ("owners", ["Doe, Ann"], ["Doe, Ann"]),
        ("owners", names(20) * 2, names(20)),
        ("tenant", None, None),
        ("tenant", " acme ", " acme "),
        ("tenant", "t" * 200, "t" * 200),
        ("rate_per_second", 0, 0),
        ("rate_per_second", 0.0001, 0.0001),
        ("rate_per_second", 100_000, 100_000),
        ("type", " rotation.done\n", "rotation.done"),
        ("data", None, "{}"),
        ("data", [], "[]"),
        pytest.param("data", Raw(b'{"price": 1.10}'), '{"price": 1.10}', id="raw data"),
        ("id", f" {str(ID).upper()}\n", ID),
        ("id", SimpleNamespace(id=ID), ID),
        ("state", None, [DeliveryState.FAILED]),
        ("state", " Held ", [DeliveryState.HELD]),
        ("limit", 1, 1),
        ("limit", 1000, 1000),
        ("overlap_s", 0, 0),
        ("overlap_s", 365 * 86_400, 365 * 86_400),
        ("since", EPOCH + timedelta(microseconds=1500), UUID("00000000-0001-7800-0000-000000000000")),
        ("since", EPOCH - timedelta(days=1), UUID("00000000-0000-7000-0000-000000000000")),
    ],
    ids=short,
)
def test_a_valid_argument_is_normalised(field, given, checked):
    assert CHECKS[field](given) == checked


INVALID = {
    "description": ["x" * 501, "a\x00", None],
    "event_types": ["", "order*", "*.paid", "order..paid", names(101), None],
    "owners": [names(21), ["ann"] * 41, ["x" * 201], [7]],
    "tenant": ["", " ", "t" * 200 + " ", 7],
    "rate_per_second": [-1, 0.00009, 100_001, True, "5"],
    "type": ["", "order.*", "order.", "order paid", "Rota.alert"],
    "data": [{"a": object()}, "x" * 512 * 1024, Raw(b"{"), Raw(b'{"a": 1, "a": 2}'), Raw(b'"\\u0000"')],
    "id": ["7", 7, None],
    "state": ["done", ""],
    "limit": [0, 1001, 1.0, True],
    "overlap_s": [-1, 365 * 86_400 + 1, float("nan")],
    "since": [EPOCH.replace(tzinfo=None), "2026-01-01"],
}


@pytest.mark.parametrize("field", INVALID)
def test_an_invalid_argument_is_named_in_the_error(field):
    for given in INVALID[field]:
        with pytest.raises(WebhookError) as raised:
            CHECKS[field](given)
        assert raised.value.field == field


@pytest.mark.parametrize("url", ["HTTP://example.com./a@b?c", "https://bücher.example:8443", LONGEST_URL], ids=short)
def test_a_url_is_stored_as_it_was_written(url):
    assert arguments.url(f" {url}\n", AddressRule()) == url


@pytest.mark.parametrize(
    ("url", "advice"),
    [
        ("example.com/hunter2", "starts with https://"),
        (b"https://example.com/hunter2", "starts with https://"),
        (LONGEST_URL + "a", "at most 2,000 characters"),
        ("https://example.com/a hunter2", "without spaces"),
        ("https://example.com/a\nhunter2", "control characters"),
        ("https://ann:hunter2@example.com", "leave out the user name"),
        ("https:///hunter2", "missing or malformed"),
        ("https://example.com:port/hunter2", "missing or malformed"),
        ("https://*.example.com/hunter2", "missing or malformed"),
        ("http://localhost/hunter2", "localhost is a loopback address"),
        ("http://[::1]/hunter2", "::1 is a loopback address"),
        ("http://10.0.0.1/hunter2", "10.0.0.1 is a private address"),
    ],
    ids=short,
)
def test_an_invalid_url_is_refused_without_repeating_it(url, advice):
    with pytest.raises(WebhookError, match=advice) as raised:
        arguments.url(url, AddressRule())
    assert raised.value.field == "url" and "hunter2" not in str(raised.value)


@pytest.mark.parametrize("allowed", ["127.0.0.1", "::1"])
def test_localhost_is_accepted_if_one_of_its_addresses_is_allowed(allowed):
    assert arguments.url("http://localhost", AddressRule.of(allowed)) == "http://localhost"


@pytest.mark.parametrize(
    ("other", "same"),
    [
        ("HTTPS://A.example?b", True),
        ("https://a.example", True),
        ("http://a.example/a", False),
        ("https://a.example:443/a", False),
        ("https://a.example.org/a", False),
    ],
)
def test_an_origin_is_the_scheme_host_and_port_as_written(other, same):
    assert arguments.has_same_origin("https://a.example/a", other) is same


def test_a_cursor_gives_back_its_position_and_none_is_before_the_newest():
    started_at = datetime(2026, 1, 31, 12, 0, 0, 999_999, tzinfo=UTC)
    assert arguments.try_position(arguments.try_cursor(started_at, ID)) == (started_at, ID)
    assert arguments.try_position(None) > (started_at, ID)
    assert arguments.search_position(f" {ID}_{UUID(int=1)}\n") == (ID, UUID(int=1))
    assert arguments.search_position(None) == (UUID("f" * 32), UUID("f" * 32))


@pytest.mark.parametrize("read", [arguments.try_position, arguments.search_position])
@pytest.mark.parametrize("cursor", ["", str(ID), f"{'9' * 30}_{ID}", "1_2"])
def test_a_cursor_that_no_page_returned_is_refused(read, cursor):
    with pytest.raises(WebhookError, match="Invalid cursor"):
        read(cursor)
