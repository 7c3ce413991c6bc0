"""Names, labels, passwords and API tokens as people type them."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rota.console.accounts.credentials import check_new_password, checked_name, lookup_name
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
