"""Names, labels, passwords and API tokens as people type them."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rota.console.accounts.credentials import (
    api_token,
    check_new_password,
    check_suffix,
    checked_label,
    checked_name,
    lookup_name,
    normal_password,
    suffix_of,
)
from rota.console.accounts.errors import AccountError


@pytest.mark.parametrize(
    ("typed", "name"),
    [("Ops+EU@Example.com\r\n", "ops+eu@example.com"), ("Straße\u00a0 1", "strasse 1"), ("संचालक", "संचालक")],
)
def test_a_name_is_normalised(typed, name):
    assert checked_name(typed) == name


@pytest.mark.parametrize("typed", ["", " ", "..", "-x", "a/b", "a\x00", "a\u202eb", "\ud800", "x" * 255])
def test_a_name_that_would_not_survive_a_url_or_a_terminal_is_refused(typed):
    with pytest.raises(AccountError, match="Invalid name"):
        checked_name(typed)


@settings(derandomize=True, max_examples=300)
@given(st.text(st.characters(categories=["L", "M", "N", "Zs"]), max_size=6))
def test_a_stored_name_finds_itself(typed):
    name = lookup_name(typed)
    assert name is None or lookup_name(name) == name


@pytest.mark.parametrize(
    ("typed", "problem"),
    [
        ("  seven77  ", "too short"),
        ("x" * 1025, "too long"),
        ("two lines\nof text", "line break"),
        ("latin-1 \udce9", "invalid UTF-8"),
        ("Operations", "same as the account's name"),
    ],
)
def test_an_unusable_password_is_refused_without_quoting_it(typed, problem):
    with pytest.raises(AccountError, match=problem) as caught:
        check_new_password(typed, name="operations")
    assert typed.strip() not in str(caught.value)


def test_the_longest_name_and_the_shortest_and_longest_passwords_are_accepted():
    assert checked_name("x" * 254) == "x" * 254
    for password in ("x" * 8, f" {'x' * 1024}\n"):
        check_new_password(password, name="ann")


def test_a_password_keeps_its_case_and_inner_spaces():
    assert normal_password("\ufeff Cafe\u0301  au\u200b Lait\r\n") == "Caf\u00e9  au Lait"


def test_a_label_loses_the_characters_that_come_with_pasting():
    assert checked_label("\ufeff CI  token\u200b\n", field="name") == "CI  token"
    assert checked_label("x" * 255, field="name") == "x" * 255


@pytest.mark.parametrize("typed", ["", " \u200b", "x" * 256, "two\nlines", "\ud800"], ids=ascii)
def test_a_label_is_one_line_of_limited_length(typed):
    with pytest.raises(AccountError, match="use 1 to 255 characters") as raised:
        checked_label(typed, field="subject")
    assert raised.value.field == "subject"


@pytest.mark.parametrize("typed", ["acme ", " acme", "ac\u200bme"])
def test_a_tenant_is_never_trimmed_into_another(typed):
    assert checked_label("acme", field="tenant") == "acme"
    with pytest.raises(AccountError, match="surrounding spaces or invisible characters"):
        checked_label(typed, field="tenant")


@pytest.mark.parametrize(
    ("header", "token"),
    [
        ("Bearer rota_Ab", "rota_Ab"),
        (" bEARER   rota_Ab ", "rota_Ab"),
        ("Bearer eyJhbG", None),
        ("Basic rota_Ab", None),
        ("rota_Ab", None),
        ("", None),
    ],
)
def test_only_a_bearer_token_with_the_prefix_is_an_api_token(header, token):
    assert api_token(header) == token


def test_no_name_has_the_suffixes_of_two_tenants():
    tenants = ["acme", "Acme", "acme ", "a+acme", "acme-ltd", "acme ltd", "acme--ltd", "日本", "x" * 199, "x" * 200]
    assert suffix_of("acme") == "+acme"
    for tenant in tenants:
        name = checked_name(f"bob{suffix_of(tenant)}")
        check_suffix(name, tenant)
        for other in set(tenants) - {tenant}:
            with pytest.raises(AccountError, match="must end with"):
                check_suffix(name, other)
