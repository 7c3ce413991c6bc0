"""Which rights a user may grant, which a token has, and which changes would lock the admins out."""

import pytest

from rota.console.access import Role, User
from rota.console.accounts.errors import AccountError
from rota.console.accounts.rights import check_admin_remains, check_grant, check_takeover, common_rights, parse_role
from tests.unit.console.accounts.rows import account

ADMIN = account()
TENANT_ADMIN = account(2, tenant="acme")


def user(role="operator", tenant=None, payloads=False, name="ann"):
    return User(name, role, tenant, payloads)


def test_a_role_is_read_in_any_letter_case():
    assert parse_role(" Operator\n") is Role.OPERATOR
    with pytest.raises(AccountError, match=f"Invalid role '{'x' * 40}': use") as raised:
        parse_role("x" * 41)
    assert raised.value.field == "role"


def test_a_user_may_grant_the_same_or_fewer_rights():
    check_grant(user("operator", "acme", True), user("operator", "acme", True))
    check_grant(user("operator", None, True), user("viewer", "acme", False))


@pytest.mark.parametrize(
    ("rights", "field"),
    [
        (user("admin", "acme"), "role"),
        (user(tenant="globex"), "tenant"),
        (user(tenant=None), "tenant"),
        (user(tenant="acme", payloads=True), "payloads"),
    ],
)
def test_a_user_cannot_grant_more(rights, field):
    with pytest.raises(AccountError) as raised:
        check_grant(user("operator", "acme"), rights)
    assert (raised.value.status, raised.value.field) == (403, field)


def test_an_admin_cannot_gain_the_payload_right_through_another_account():
    check_takeover(user("admin"), account())
    check_takeover(user("admin", payloads=True), account(payloads=True))
    with pytest.raises(AccountError, match="may see payloads and you may not") as raised:
        check_takeover(user("admin"), account(payloads=True))
    assert raised.value.status == 403


@pytest.mark.parametrize(
    ("one", "other", "common"),
    [
        (("admin", None, True), ("viewer", "acme", False), user("viewer", "acme", False)),
        (("admin", "acme", False), ("operator", None, True), user("operator", "acme", False)),
        (("admin", None, True), ("admin", None, True), user("admin", None, True)),
        (("viewer", "acme", True), ("viewer", "acme", True), user("viewer", "acme", True)),
        (("admin", "acme", True), ("admin", "globex", True), None),
    ],
)
def test_a_token_has_only_the_rights_that_it_shares_with_its_account(one, other, common):
    assert common_rights(user(*one), user(*other, name="token")) == common
    assert common_rights(user(*other), user(*one, name="token")) == common


@pytest.mark.parametrize(
    "after",
    [None, account(role=Role.OPERATOR), account(tenant="acme"), account(password=False)],
    ids=["removed", "demoted", "given a tenant", "without a login"],
)
def test_the_last_admin_who_can_log_in_is_kept(after):
    check_admin_remains(ADMIN.user, ADMIN, after, [ADMIN, account(3)])
    with pytest.raises(AccountError, match="user1 is the last admin of the deployment") as raised:
        check_admin_remains(ADMIN.user, ADMIN, after, [ADMIN, account(3, password=False)])
    assert raised.value.status == 409


def test_a_tenant_cannot_remove_its_own_last_admin():
    with pytest.raises(AccountError, match="last admin of the tenant acme"):
        check_admin_remains(TENANT_ADMIN.user, TENANT_ADMIN, None, [TENANT_ADMIN])


@pytest.mark.parametrize(
    ("by", "before", "after"),
    [
        pytest.param(user("admin"), ADMIN, None, id="by a user of the host application"),
        pytest.param(ADMIN.user, TENANT_ADMIN, None, id="a tenant's admin by the deployment"),
        pytest.param(ADMIN.user, account(3, Role.OPERATOR), None, id="not an admin"),
        pytest.param(ADMIN.user, ADMIN, account(password=False, sso=True), id="another login method"),
        pytest.param(ADMIN.user, account(password=False), account(password=False, payloads=True), id="had no login"),
    ],
)
def test_a_change_that_locks_nobody_out_needs_no_other_admin(by, before, after):
    check_admin_remains(by, before, after, [before])
