"""One console over several databases, also while one of them is down."""

import asyncio
import contextlib
import re
from uuid import uuid4

import pytest

from rota.console import User
from rota.console.accounts.io import known_logins
from rota.console.accounts.io.store import Accounts
from rota.console.accounts.io.tokens import Tokens
from rota.console.hosting.io.development import development_console
from rota.io.clock import lease_clock
from tests.faults.proxy import proxy
from tests.integration.console.browser import expect
from tests.integration.console.crawling import containing, crawl
from tests.integration.console.history import OTHER, OWN, PRIVATE, fill, shop
from tests.integration.console.hosting.servers import client as plain_client
from tests.integration.console.hosting.servers import console_process
from tests.integration.console.routes import SIGNATURES
from tests.integration.console.sites import (
    PASSWORD,
    PREFIX,
    Client,
    check_page,
    eventually,
    serving,
    text_of,
    update_now,
)
from tests.integration.console.test_start_conditions import blocked
from tests.integration.programs import run_rota, until
from tests.levels import sized


@pytest.fixture
def dsns(default_server, migrated_dsn):
    with default_server.database(template=default_server.template()) as second:
        yield {"eu": migrated_dsn, "us": second}


@pytest.fixture
def down(default_server, dsns):
    """Makes a database refuse connections for the duration of a block."""

    @contextlib.contextmanager
    def refusing(name):
        database = re.search(r"test_\d+", dsns[name])[0]
        default_server.admin.execute(f"ALTER DATABASE {database} ALLOW_CONNECTIONS false")
        sessions = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{database}'"
        until(lambda: not default_server.admin.execute(sessions).fetchall(), "the end of its sessions")
        try:
            yield
        finally:
            default_server.admin.execute(f"ALTER DATABASE {database} ALLOW_CONNECTIONS true")

    return refusing


def console_of(dsns, *, options=None, **settings):
    app = shop(None, databases=dsns, console_accounts_database="eu", **{"console_database_timeout_s": 60, **settings})
    return serving(app, accounts_app=app.on("eu"), **options or {})


@pytest.fixture
async def site(dsns):
    async with console_of(dsns) as running:
        yield running


async def add(site, name, **options):
    return str((await site.app.on(name).enqueue("shared", {"card": PRIVATE}, **options)).id)


async def overview_without(client, *names):
    async def check():
        overview = (await client.get("/api/overview")).json()
        return overview.get("unavailable") == list(names) and overview

    return await eventually(check)


async def succeeds(client, method, path):
    async def check():
        return (await client.request(method, path)).status_code == 200

    await eventually(check)


async def token_client(site, account):
    database = await site.app.on("eu")._database()
    await Accounts(database).add(account, role="admin", payloads=True, password=PASSWORD)
    _, secret = await Tokens(database).create(account, "scripts")
    client = await site.anonymous()
    client.headers["Authorization"] = f"Bearer {secret}"
    return client


@pytest.mark.soak
async def test_what_needs_attention_is_listed_for_each_database(site):
    await add(site, "us", tenant="acme")
    await site.app.on("eu").pause(everything=True, paused_by="ann")
    response = await (await site.client()).get("/")
    assert "us: shared has 1 due job, and no live worker" in text_of(response)
    assert "us: no worker is running" in text_of(response) and "eu: All jobs are paused by ann" in text_of(response)
    assert f'href="{PREFIX}/db/us/jobs?kind=shared&amp;state=queued&amp;due=true"' in response.text


async def test_totals_and_lists_cover_all_databases(site):
    names = ["eu", "us", "us", "eu", "us"]
    jobs = sorted([(await add(site, name, tenant=name), name) for name in names], reverse=True)
    client = await site.client()
    overview = await overview_without(client)
    assert overview["total"]["waiting"] == overview["kinds"][0]["jobs"]["waiting"] == 5
    assert [(one["name"], one["jobs"]["waiting"]) for one in overview["databases"]] == [("eu", 2), ("us", 3)]
    assert (await client.get("/api/admin/jobs")).json()["jobs"] == [{"kind": "shared", "state": "queued", "count": 5}]

    seen, query = [], {"limit": 2}
    for _ in range(3):
        page = (await client.get("/api/jobs", params=query)).json()
        seen += [(job["id"], job["database"]) for job in page["jobs"]]
        query["cursor"] = page["next"]
    assert (seen, page["next"]) == (jobs, None)
    assert len((await client.get("/api/jobs?tenant=us")).json()["jobs"]) == 3
    assert len((await client.get("/db/eu/api/jobs")).json()["jobs"]) == 2

    await (await site.app.on("us")._database()).fetch(
        "INSERT INTO rota.steps (job_id, name, number, type, state) SELECT id, 'a', 1, 'step', 'done' FROM rota.jobs"
    )
    workflows = await client.get("/workflows")
    assert re.findall(r'id="job-[^"]+-(\w+)"', workflows.text) == ["us"] * 3
    await blocked(site.app.on("us"))
    assert f'action="{PREFIX}/db/us/actions/skip_job"' in (await client.get("/")).text
    for path in ("/api/jobs", "/jobs"):
        refused = await client.get(path, params={"since": "whenever"})
        assert refused.status_code == 400 and "Invalid since" in refused.text


async def test_a_job_is_found_in_its_database_and_other_actions_need_a_name(site):
    job, client = await add(site, "us"), await site.client()
    for path in (f"/jobs/{job}", f"/jobs/find?id={job[:-4]}"):
        assert (await client.get(path)).headers["location"] == f"{PREFIX}/db/us/jobs/{job}"
    assert (await client.get(f"/api/jobs/{job}")).headers["Rota-Database"] == "us"
    for path in (f"/db/eu/api/jobs/{job}", f"/api/jobs/{uuid4()}", "/db/asia/", "/db/eu/accounts"):
        assert (await client.get(path)).status_code == 404, path
    assert (await client.get("/api/jobs/nonsense")).status_code == 400

    assert (await (await site.client("viewer")).post(f"/api/jobs/{job}/cancel")).status_code == 403
    assert (await client.post(f"/api/jobs/{job}/cancel")).status_code == 200
    refused = await client.post("/api/pauses", json={"scope": "all"})
    assert refused.status_code == 404 and "/db/eu/api/pauses" in refused.json()["error"]
    assert (await client.post("/db/eu/api/pauses", json={"scope": "all"})).status_code == 200
    assert [len(await site.app.on(name).pauses()) for name in ("eu", "us")] == [1, 0]
    entries = (await client.get("/api/audit")).json()["entries"]
    assert [(one["action"], one["outcome"], one["details"]["database"]) for one in entries] == [
        ("pause", "ok", "eu"),
        ("cancel_job", "ok", "us"),
        ("cancel_job", "denied", "us"),
    ]


async def test_a_job_that_two_databases_have_is_not_guessed(site, dsns, psql):
    job, copy = await add(site, "eu"), await add(site, "us")
    psql(dsns["us"], f"UPDATE rota.open_jobs SET id = '{job}' WHERE id = '{copy}'")
    refused = await (await site.client()).delete(f"/api/jobs/{job}")
    assert refused.status_code == 409 and "/db/eu or /db/us" in refused.json()["error"]


@pytest.mark.ci
@sized("links_per_shape", 1, soak=2)
async def test_every_page_works_and_a_tenant_sees_nothing_of_another(site, links_per_shape):
    owned = await fill(site, database="us")
    admin = await site.client(tenant=OWN)
    seen = await crawl(admin, owned[OWN], links_per_shape)
    assert len(containing(seen, OWN)) > 50 and "/db/us/webhooks" in seen
    assert containing(seen, OTHER, *owned[OTHER].ids, *owned[OTHER].fingerprints) == {}
    links = {link for page in seen.values() for link in re.findall(r'(?:href|action)="([^"#?]+)', page.text)}
    for link in {re.sub(r"[0-9a-f-]{16,}", "", link): link for link in links}.values():
        assert "No such page" not in (await admin.get(link.removeprefix(PREFIX))).text, link
    for job in owned[OTHER].ids[:2]:
        assert (await admin.delete(f"/api/jobs/{job}")).status_code == 404


async def test_a_tenant_with_a_declared_database_sees_and_uses_only_that(dsns):
    async with console_of(dsns) as site:
        site.app.tenant_database({OWN: "us"}.__getitem__)
        own, admin = await site.client(tenant=OWN), await site.client()
        assert [one["name"] for one in (await own.get("/api/databases")).json()["databases"]] == ["us"]
        assert (await own.get("/db/eu/")).status_code == 404
        assert (await own.get("/errors")).headers["location"] == f"{PREFIX}/db/us/errors"
        job = {"kind": "shared", "tenant": OWN}
        assert "lives in the database us" in (await admin.post("/db/eu/api/jobs", json=job)).json()["error"]
        assert (await admin.post("/db/us/api/jobs", json=job)).status_code == 200
        assert (await (await site.client(tenant="unknown")).get("/")).status_code == 200


@pytest.mark.ci
async def test_no_totals_are_shown_while_all_of_a_users_databases_are_down(site, down):
    site.app.tenant_database({OWN: "us"}.__getitem__)
    own = await site.client(tenant=OWN)
    assert "nothing is due" in text_of(await own.get("/"))
    with down("us"):
        await overview_without(await site.client(), "us")

        async def is_refused():
            return (await own.get("/api/overview")).status_code == 503

        await eventually(is_refused)
        page = text_of(await own.get("/"))
        assert "The database us" in page and "nothing is due" not in page


async def test_the_openapi_document_has_the_routes_of_all_and_of_one(site):
    client = await site.anonymous()
    paths = (await client.get("/api/openapi.json")).json()["paths"]
    names = [operation["operationId"] for methods in paths.values() for operation in methods.values()]
    assert len(set(names)) == len(names)
    assert {"/api/databases", "/api/jobs/{id}/retry", "/api/accounts", "/db/{database}/api/pauses"} < paths.keys()
    assert list(paths["/api/jobs"]) == ["get"] and "/api/pauses" not in paths
    for one in SIGNATURES:
        assert any(one.method.lower() in paths.get(f"{base}/api{one.path}", ()) for base in ("", "/db/{database}"))
    assert (await client.get("/db/us/api/openapi.json")).json()["servers"] == [{"url": f"{PREFIX}/db/us"}]


@pytest.mark.ci
async def test_a_database_that_is_down_is_marked_and_recovers(site, down):
    near, far, client = await add(site, "eu"), await add(site, "us"), await site.client()
    with down("us"):
        assert (await overview_without(client, "us"))["total"]["waiting"] == 1
        page = (await client.get("/api/jobs")).json()
        assert ([job["id"] for job in page["jobs"]], page["unavailable"]) == ([near], ["us"])
        assert "totals are incomplete: the database us" in text_of(await client.get("/"))
        assert "counts are incomplete: the database us" in text_of(await client.get("/jobs"))
        assert (await client.post(f"/api/jobs/{near}/cancel")).status_code == 200
        for path in (f"/api/jobs/{far}", "/db/us/jobs"):
            assert (await client.get(path)).status_code == 503
    await overview_without(client)
    await succeeds(client, "GET", f"/api/jobs/{far}")


@pytest.mark.ci
@pytest.mark.parametrize("name", ["eu", "us"])
async def test_a_database_that_hangs_is_left_out(dsns, name):
    with proxy(dsns[name]) as link:
        async with console_of({**dsns, name: link.dsn}, console_database_timeout_s=1) as site:
            client = await site.client()
            logins = site.console._databases.get().logins

            async def is_known():
                return (await client.get("/")).status_code == 200 and logins._users

            await eventually(is_known)
            await overview_without(client)
            link.stall()
            await overview_without(client, name)
            link.resume()
            await overview_without(client)


async def test_without_the_accounts_database_valid_logins_read_and_revoked_ones_stay_out(site, down):
    job, admin = await add(site, "us"), await site.client()
    scripts, removed, leaver = await token_client(site, "ada"), await token_client(site, "bob"), await site.anonymous()
    assert (await leaver.post_form("/login", name="ada", password=PASSWORD)).status_code == 303
    session = leaver.cookies["rota_session"]
    for client in (scripts, removed, leaver):
        assert PRIVATE in (await client.get(f"/api/jobs/{job}")).text
    assert (await admin.delete("/api/accounts/bob")).status_code == 200
    await leaver.post_form("/logout")
    leaver.cookies.set("rota_session", session)

    with down("eu"):
        for client in (admin, scripts):
            await overview_without(client, "eu")
            found = await client.get(f"/api/jobs/{job}")
            assert found.status_code == 200 and PRIVATE not in found.text
            refused = await client.post(f"/api/jobs/{job}/cancel")
            assert refused.status_code == 503 and "change nothing" in refused.text
        assert "Cancel" not in text_of(await admin.get(f"/db/us/jobs/{job}"))
        for client in (removed, leaver):
            assert (await client.get("/db/us/api/jobs")).status_code == 503
        assert (await leaver.post_form("/login", name="ada", password=PASSWORD)).status_code == 503
    await succeeds(scripts, "POST", f"/api/jobs/{job}/cancel")


@pytest.mark.ci
@pytest.mark.parametrize("grace_s", [0, 0.5])
async def test_that_access_ends_after_the_grace_period(dsns, down, grace_s):
    async with console_of(dsns, console_accounts_grace_s=grace_s) as site:
        client = await site.client()
        await overview_without(client)
        with down("eu"):
            await asyncio.sleep(grace_s)

            async def is_refused():
                return "nobody can log in" in (await client.get("/db/us/api/jobs")).text

            await eventually(is_refused)


@pytest.mark.ci
async def test_that_access_ends_when_a_session_or_a_token_expires(site, dsns, down, psql, monkeypatch):
    session, token = await site.client(), await token_client(site, "ada")
    psql(dsns["eu"], "UPDATE rota.console_tokens SET expires_at = now() + '10 minutes'")
    psql(dsns["eu"], "UPDATE rota.console_sessions SET idle = '20 minutes'")
    await site.console._databases.get().logins.refresh()
    with down("eu"):
        for minutes, statuses in ((0, [200, 200]), (11, [200, 503]), (21, [503, 503])):
            monkeypatch.setattr(known_logins, "lease_clock", lambda minutes=minutes: lease_clock() + minutes * 60)
            assert [(await one.get("/db/us/api/jobs")).status_code for one in (session, token)] == statuses


async def test_the_hosts_users_act_and_are_audited_while_the_first_database_is_down(dsns, down):
    async with console_of(dsns, options={"authenticate": lambda _: User("ada", "admin", None)}) as site:
        job, client = await add(site, "us"), await site.anonymous()
        with down("eu"):
            assert (await client.post(f"/api/jobs/{job}/cancel")).status_code == 200
            (entry,) = (await client.get("/db/us/api/audit")).json()["entries"]
        assert (entry["actor"], entry["details"]["database"]) == ("ada", "us")


@pytest.mark.ci
def test_the_commands_share_the_accounts_database_and_one_database_is_enough_to_be_ready(dsns, down, tmp_path, psql):
    environ = {f"ROTA_DSN_{name.upper()}": dsn for name, dsn in dsns.items()}
    environ |= {"ROTA_CONSOLE_ACCOUNTS_DATABASE": "us", "ROTA_CONSOLE_DATABASE_TIMEOUT_S": "60"}
    added = run_rota(["accounts", "add", "ada", "--no-password"], folder=tmp_path, environ=environ)
    assert added.status == 0, added.err
    assert [psql(dsns[name], "SELECT count(*) FROM rota.console_accounts") for name in dsns] == ["0", "1"]
    selected = run_rota(["accounts", "list"], folder=tmp_path, environ={**environ, "ROTA_DATABASE": "eu"})
    assert "has its accounts in us" in selected.err and "warning" not in added.err
    wrong = run_rota(["console"], folder=tmp_path, environ={**environ, "ROTA_CONSOLE_ACCOUNTS_DATABASE": "asia"})
    assert wrong.status == 2 and "Unknown database 'asia' in console_accounts_database" in wrong.err

    with down("eu"), console_process(tmp_path, **environ) as (_, url), plain_client(url) as client:
        until(lambda: client.get("/readyz").status_code == client.get("/login").status_code == 200, "a ready console")
        with down("us"):
            until(lambda: client.get("/readyz").status_code == 503, "an unready console")
        until(lambda: client.get("/readyz").status_code == 200, "a ready console")


async def test_the_development_console_needs_no_database_for_accounts(dsns):
    app = shop(None, databases=dsns, console_database_timeout_s=60)
    async with app, development_console(app, port=0) as link, Client(trust_env=False, timeout=60) as client:
        page = await client.get(link, follow_redirects=True)
        assert page.status_code == 200 and 'id="database-us"' in page.text


@pytest.mark.soak
async def test_the_pages_in_a_browser(site, down):
    await fill(site, database="us")
    job = await add(site, "eu", delay_s=600)
    page = await site.page("/")
    await check_page(page, "databases-overview")
    await page.goto(f"{site.url}/errors")
    await check_page(page, "databases-choice")
    await page.goto(f"{site.url}/jobs")
    await check_page(page, "databases-jobs")
    await page.get_by_role("navigation", name="Database").get_by_role("link", name="eu").click()
    await page.locator(f"#job-{job} th a").click()
    await page.get_by_role("button", name="Run now").click()
    await expect(page.get_by_role("status")).not_to_be_empty()
    await expect(page).to_have_url(f"{site.url}/db/eu/jobs/{job}")
    await page.goto(site.url)
    with down("eu"):
        await overview_without(await site.client(), "eu")
        await update_now(page)
        await expect(page.locator("#database-eu")).to_contain_text("unavailable")
        await check_page(page, "databases-down")
        await page.goto(f"{site.url}/db/eu/jobs")
        await check_page(page, "databases-down-one")


async def test_limits_belong_to_one_database_and_their_command_is_audited_with_the_accounts(site, dsns, tmp_path):
    environ = {f"ROTA_DSN_{name.upper()}": dsn for name, dsn in dsns.items()} | {"ROTA_CONSOLE_ACCOUNTS_DATABASE": "eu"}
    arguments = ["limit", "shared", "--rate", "5/s", "--database", "us"]
    done = await asyncio.to_thread(run_rota, arguments, folder=tmp_path, environ=environ)
    assert done.status == 0, done.err
    admin = await site.client()
    assert [len((await admin.get(f"/db/{name}/api/limits")).json()["limits"]) for name in dsns] == [0, 1]
    (entry,) = (await admin.get("/api/audit")).json()["entries"]
    assert (entry["action"], entry["details"]["database"]) == ("set_limits", "us")
