"""A workspace that waits, opens, is lost and is rebuilt, as the console and the commands show it."""

import asyncio

import pytest

from tests.integration.console.browser import expect
from tests.integration.console.running_worker import working
from tests.integration.console.sites import MARKUP, check_page, eventually
from tests.integration.console.test_runners import all_have_connected, app, replica  # noqa: F401 - fixtures
from tests.integration.runners.gateways import Engine, connected, pair
from tests.integration.runners.test_runner_why import blockers, run_json

pytestmark = pytest.mark.ci

WORKSPACE = "remotion.workspace-session"
IMAGE = "sha256:" + "5e" * 32
PODMAN = {
    "container": "podman",
    "containerMode": "rootless",
    "runtimeImageDigest": IMAGE,
    "jobTypes": ["video.compile", "video.analyze.extract", WORKSPACE],
}
BUBBLEWRAP = PODMAN | {"container": "bubblewrap", "containerMode": MARKUP, "runtimeImageDigest": MARKUP}


async def pool_auth(replica):  # noqa: F811
    return {"kind": "pool", "credential": await replica.driver.devices.new_credential(), "workerName": "vm-1"}


async def test_runners_show_their_containers(site, replica, migrated_dsn):  # noqa: F811
    async with Engine(replica) as engine:
        bare, refused = await pair(replica, engine), await pair(replica, engine)
        async with (
            connected(replica, bare.auth()),
            connected(replica, refused.auth(), capabilities=BUBBLEWRAP),
            connected(replica, await pool_auth(replica), capabilities=PODMAN),
        ):
            await eventually(lambda: all_have_connected(replica))
            runners = (await (await site.client("viewer")).get("/api/runners")).json()
            fields = ("container", "container_mode", "image_digest", "workspaces")
            expected = [
                ("none", None, None, False),
                ("bubblewrap", MARKUP, MARKUP, False),
                ("podman", "rootless", IMAGE, True),
            ]
            shown = [one["capabilities"] for one in runners["devices"] + runners["pool"]]
            assert [tuple(one[name] for name in fields) for one in shown] == expected
            listed = await run_json(migrated_dsn, "runner", "list")
            assert [tuple(one[name] for name in fields) for one in listed] == expected[:2]

            job = await engine.create(jobType=WORKSPACE, spec={})
            assert sorted(await blockers(migrated_dsn, job)) == ["bubblewrap_refused", "no_container"]
            await check_page(await site.page("/runners"), "runners-containers")
            page = await site.page(f"/runners/devices/{refused.device_id}")
            await expect(page.get_by_text("no, it uses bubblewrap, which its gateway does not accept")).to_be_visible()
            await check_page(page, "runners-device-container")


async def test_a_job_shows_its_workspace_and_its_rebuilds(site, replica, migrated_dsn):  # noqa: F811
    started, finish = asyncio.Event(), asyncio.Event()

    @site.app.job
    async def make_video(ctx):
        started.set()
        await finish.wait()

    async with Engine(replica) as engine, working(site.app):
        execution = str((await site.app.enqueue("make_video", tenant="acme")).id)
        await started.wait()
        queue_job = {"jobId": execution}
        body = {
            "target": "CloudPool",
            "jobType": WORKSPACE,
            "spec": {"template": {"name": "canvas", "version": MARKUP}},
        }
        first = await engine.create(execution, purpose="first", **body)
        assert await blockers(migrated_dsn, queue_job) == ["workspace_waiting", "no_runner", "running"]
        async with connected(replica, await pool_auth(replica), capabilities=PODMAN) as runner:
            assign = await runner.take()
            await engine.until(first, "Running")
            assert await blockers(migrated_dsn, queue_job) == ["running", "workspace_held"]
            failure = {"class": "runner", "code": "container_unavailable", "message": "gone", "retryable": True}
            await runner.of_job("fail", assign, **failure)
            await engine.until(first, "Failed")
            second = await engine.create(execution, purpose="second", **body)
            assign = await runner.take()
            await engine.until(second, "Running")
            tail = {"text": f"{MARKUP}\n\x1b[32mRendered 24/60", "lines": 2}
            await runner.of_job("progress", assign, stage="render", percent=40, detail="24/60", outputTail=tail)
            assert await blockers(migrated_dsn, queue_job) == ["running", "workspace_held", "workspace_rebuilt"]
            headline = (await run_json(migrated_dsn, "jobs", "why", second["jobId"]))["headline"]
            assert headline.endswith(f"credits 5 reserved, replaces the lost session of job {first['jobId']}")

            foreign = await engine.create(execution, purpose="third", orgId="globex")
            client = await site.client("viewer", tenant="acme")
            expected = [(first["jobId"], None), (second["jobId"], first["jobId"])]
            for job_id in (execution, second["jobId"]):
                jobs = (await client.get(f"/api/jobs/{job_id}/runner-jobs")).json()["jobs"]
                assert [(one["id"], one["replaces"]) for one in jobs] == expected
                assert [one["credits"]["state"] for one in jobs] == ["refunded", "reserved"]
                assert foreign["jobId"] not in (await client.get(f"/jobs/{job_id}")).raise_for_status().text
            sessions = (await client.get("/api/runners/sessions")).json()["sessions"]
            assert [(one["job_id"], one["replaces"]) for one in sessions] == expected[::-1]
            assert {one["template"] for one in sessions} == {f"canvas {MARKUP}"}

            # This page comes first, because it needs the lease of the runner, which has left.
            page = await site.page(f"/jobs/{execution}", tenant="acme")
            await expect(page.get_by_text("Its workspace was rebuilt once in this try.")).to_be_visible()
            await expect(page.locator("#runner-progress pre")).to_have_text(f"{MARKUP}\nRendered 24/60")
            await check_page(page, "job-workspace")
            await page.get_by_role("link", name="Runners", exact=True).click()
            await expect(page.locator("#sessions")).to_contain_text("refunded")
            await check_page(page, "runners-workspaces")
            await page.get_by_role("link", name="a lost session").click()
            await expect(page.locator("#opened-by")).to_contain_text("make_video")
            await check_page(page, "job-workspace-lost")
            await page.locator("#opened-by").get_by_role("link").click()
            await expect(page.get_by_role("heading", name="make_video")).to_be_visible()
            restricted = await site.client("viewer", payloads=False)
            assert "24/60" not in (await restricted.get(f"/jobs/{execution}")).raise_for_status().text
        finish.set()
