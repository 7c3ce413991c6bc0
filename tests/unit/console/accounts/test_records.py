"""What follows from the fields of an account."""

import pytest

from rota.console.access import Role
from rota.console.accounts.records import Identity, NewToken
from tests.unit.console.accounts.rows import account


@pytest.mark.parametrize(
    ("password", "sso", "can_log_in", "methods"),
    [
        (True, True, True, "password, single sign-on"),
        (True, False, True, "password"),
        (False, True, True, "single sign-on"),
        (False, False, False, "link only"),
    ],
)
def test_an_account_logs_in_with_a_password_or_single_sign_on(password, sso, can_log_in, methods):
    found = account(password=password, sso=sso)
    assert (found.can_log_in, found.login_methods) == (can_log_in, methods)


@pytest.mark.parametrize("payloads", [False, True])
def test_the_user_of_an_account_has_exactly_its_rights(payloads):
    user = account(7, Role.OPERATOR, "acme", payloads=payloads).user
    assert user == Identity("user7", "operator", "acme", payloads, account_id=7, token=None)


def test_the_secret_of_a_new_token_is_not_in_its_repr():
    assert "hunter2" not in repr(NewToken(None, "rota_hunter2"))
