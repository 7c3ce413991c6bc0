"""`compute_mode = "auto"` once. `test_local_fallback.py` has the other cases, which belong to CI."""

import pytest

import rota
from tests.integration.runners.test_local_fallback import auto_app, is_on_runner


async def test_a_session_is_local_only_without_a_gateway_and_if_its_policy_allows_it(tmp_path):
    async with auto_app(tmp_path) as (app, gateway):
        assert await is_on_runner(app)
        gateway.token = None
        assert not await is_on_runner(app)
        app.compute_policy(lambda _: rota.ComputePolicy(preference="runner-only"))
        with pytest.raises(rota.OwnRunnerUnavailable):
            await is_on_runner(app, tenant="acme")
