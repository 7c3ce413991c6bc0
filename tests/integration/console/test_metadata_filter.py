"""The console's API and the commands find jobs by their metadata."""

import json

import rota
from tests.integration.console.sites import serving
from tests.integration.programs import run_rota


async def test_jobs_are_found_by_their_metadata(migrated_dsn, tmp_path):
    app = rota.App(settings=rota.Settings(dsn=migrated_dsn, console_hidden_fields=["token"]))
    async with serving(app) as site:
        number = str((await app.enqueue("work", metadata={"user": 3}, tenant="acme")).id)
        text = str((await app.enqueue("work", metadata={"user": "3"})).id)
        await app.enqueue("work", {"user": 3}, metadata={"user": 4})
        operator, restricted = await site.client("operator"), await site.client(payloads=False)

        async def found(client, condition):
            response = await client.get("/api/jobs", params={"metadata": condition})
            return [job["id"] for job in response.json()["jobs"]] if response.is_success else response.status_code

        assert await found(operator, "user=3") == [text, number]
        assert await found(operator, 'user="3"') == [text]
        assert await found(await site.client(tenant="acme"), "user=3") == [number]
        assert await found(restricted, "user=3") == await found(operator, "token=a") == 403
        assert await found(operator, "user") == 400

        bulk = (await operator.post("/api/bulk-actions", json={"action": "cancel", "metadata": ["user=3"]})).json()
        assert (bulk["total"], bulk["filter"]["metadata"]) == (2, ["user=3"])
        assert (await restricted.get(f"/api/bulk-actions/{bulk['id']}")).json()["filter"]["metadata"] == ["(hidden)"]

    def run(*args):
        args = ["jobs", *args, "--metadata", "user=3", "--json"]
        return json.loads(run_rota(args, folder=tmp_path, environ={"ROTA_DSN": migrated_dsn}).out)

    assert [job["id"] for job in run("list")["jobs"]] == [text, number]
    assert run("delete", "--dry-run")["matched"] == 2
