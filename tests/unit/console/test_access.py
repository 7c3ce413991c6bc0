"""What a user may see and do."""

import pytest

from rota.console.access import Requirement, Role, User
from rota.errors import SettingsError


@pytest.mark.parametrize(
    ("role", "included"),
    [("viewer", ["viewer"]), ("operator", ["viewer", "operator"]), (Role.ADMIN, ["viewer", "operator", "admin"])],
)
def test_a_role_includes_the_lower_ones(role, included):
    assert [other for other in Role if User("ann", role, None).has_role(other)] == included


@pytest.mark.parametrize(
    ("own", "other", "sees", "owns"),
    [
        (None, None, True, True),
        (None, "acme", True, True),
        ("acme", "acme", True, True),
        ("acme", None, True, False),
        ("acme", "globex", False, False),
        ("acme", "ACME", False, False),
    ],
)
def test_a_tenant_sees_the_deployments_jobs_but_changes_only_its_own(own, other, sees, owns):
    user = User("ann", "admin", own)
    assert (user.sees(other), user.owns(other), user.viewer.tenant) == (sees, owns, own)


@pytest.mark.parametrize(
    ("role", "tenant", "message"),
    [
        ("root", None, "Invalid role"),
        ("Admin", None, "Invalid role"),
        ("admin", "", "Invalid tenant"),
        ("admin", 7, "Invalid tenant"),
    ],
)
def test_a_user_needs_a_known_role_and_a_tenant_that_is_a_name_or_none(role, tenant, message):
    with pytest.raises(SettingsError, match=message):
        User("ann", role, tenant)


@pytest.mark.parametrize(
    ("user", "reason"),
    [
        (User("ann", "viewer", None, payloads=True), "needs the operator role"),
        (User("ann", "admin", None), "needs the right to see payloads"),
        (User("ann", "admin", "acme", payloads=True), "not available to the users of a tenant"),
    ],
)
def test_a_refusal_names_the_missing_right(user, reason):
    assert reason in Requirement(Role.OPERATOR, payloads=True, deployment=True).refusal(user)


def test_a_user_with_exactly_the_required_rights_is_not_refused():
    assert Requirement().refusal(User("ann", "viewer", "acme")) is None
    assert Requirement(Role.OPERATOR, True, True).refusal(User("ann", "operator", None, payloads=True)) is None
