"""One login by single sign-on. `test_sso.py` has the other cases, which belong to CI."""

import pytest

from tests.integration.console.accounts.test_sso import app, provider, trust_email, visit_provider

__all__ = ["app", "provider", "trust_email"]  # fixtures

# The provider uses parts of Authlib's server that are deprecated.
pytestmark = pytest.mark.filterwarnings(
    "ignore::authlib.deprecate.AuthlibDeprecationWarning", "ignore:get_jwt_config:DeprecationWarning"
)


async def test_only_the_user_with_the_verified_address_gets_its_account(site):
    client = await site.anonymous()
    _, unverified = await visit_provider(client, sub="u2")
    assert (await client.get(unverified)).status_code == 403
    _, verified = await visit_provider(client, sub="u1")
    await client.get(verified)
    assert (await client.get("/api/account")).json()["name"] == "ops@example.com"
