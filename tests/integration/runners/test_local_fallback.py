"""`compute_mode = "auto"`: sessions run on this machine only where no gateway is deployed."""

import contextlib

import pytest

import rota
from rota.errors import SettingsError
from tests.integration.runners.fake_internal_api import TOKEN, FakeGateway, serving
from tests.integration.runners.local_apps import COMPILE, local_app

pytestmark = pytest.mark.ci


@contextlib.asynccontextmanager
async def auto_app(folder, **more):
    async with serving(FakeGateway()) as gateway:
        defaults = {"gateway_url": gateway.url, "gateway_token": TOKEN, "objects_url": f"{gateway.url}/objects"}
        async with local_app(folder, compute_mode="auto", **defaults | more) as app:
            yield app, gateway


async def is_on_runner(app, **options):
    async with app.session(COMPILE, **options) as session:
        return session.from_runner


@pytest.mark.soak
async def test_sessions_are_local_exactly_while_the_internal_api_is_disabled(tmp_path):
    async with auto_app(tmp_path) as (app, gateway):
        assert await is_on_runner(app)
        gateway.token = None
        assert not await is_on_runner(app)
        gateway.token = TOKEN
        assert await is_on_runner(app)
        assert len(gateway.jobs) == 2


async def test_sessions_are_local_without_a_gateway(tmp_path):
    async with auto_app(tmp_path, gateway_url=None) as (app, _):
        assert not await is_on_runner(app)


async def test_other_failures_of_the_gateway_do_not_fall_back(tmp_path):
    async with auto_app(tmp_path) as (app, gateway):
        gateway.runner = False
        with pytest.raises(rota.NoRunner):
            await is_on_runner(app, wait_s=0)
        gateway.token = "another token"
        with pytest.raises(rota.GatewayRefused, match="unauthorized"):
            await is_on_runner(app)
    assert not (tmp_path / "scratch").exists()


async def test_an_error_of_the_block_is_not_a_reason_to_fall_back(tmp_path):
    async with auto_app(tmp_path) as (app, gateway):
        with pytest.raises(rota.GatewayAbsent):
            async with app.session(COMPILE) as session:
                gateway.token = None
                await session.stat("x")


async def test_settings_that_only_runners_need_are_required_only_by_an_enabled_gateway(tmp_path):
    async with auto_app(tmp_path, objects_url=None) as (app, gateway):
        with pytest.raises(SettingsError, match="objects_url"):
            await is_on_runner(app)
        gateway.token = None
        assert not await is_on_runner(app)


async def test_an_execution_has_no_session_on_a_runner_while_its_local_one_is_open(tmp_path):
    async with auto_app(tmp_path) as (app, gateway):
        gateway.token = None
        async with app.session(COMPILE, execution_id="one"):
            gateway.token = TOKEN
            with pytest.raises(rota.SessionError, match="already has an open session"):
                await is_on_runner(app, execution_id="one")


@pytest.mark.matrix
@pytest.mark.parametrize("has_gateway", [True, False])
async def test_the_fallback_respects_the_policy(tmp_path, has_gateway):
    policies = {
        "private": rota.ComputePolicy(preference="runner-only"),
        "unpaid": rota.ComputePolicy(plan_active=False),
        "flexible": rota.ComputePolicy(preference="prefer-runner"),
    }
    async with auto_app(tmp_path, **({} if has_gateway else {"gateway_url": None})) as (app, gateway):
        gateway.token = None
        app.compute_policy(policies.get)
        assert not await is_on_runner(app, tenant="flexible")
        with pytest.raises(rota.OwnRunnerUnavailable):
            await is_on_runner(app, tenant="private")
        with pytest.raises(rota.ComputeNotAllowed):
            await is_on_runner(app, tenant="unpaid")
