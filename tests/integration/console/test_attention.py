"""The Overview during an outage and with many kinds: what needs attention, and the table's search and order."""

import html
import re

import pytest

import rota
from rota.console.models.kind_table import KINDS_SHOWN
from rota.queue.retry import Fixed
from rota.settings import Settings
from tests.integration.console.browser import expect
from tests.integration.console.running_worker import run_jobs, working
from tests.integration.console.sites import MARKUP, PREFIX, check_page, eventually, update_now

HISTORY = """
    INSERT INTO rota.ended_jobs (id, created_at, run_after, finished_at, kind, tenant, payload, state, place,
                                 lease_epoch, priority, tries, last_error)
    SELECT gen_random_uuid(), at, at, at, kind, $4, '{}', $2, 'worker', 1, 0, 1, 'OSError: ' || kind
    FROM unnest($1::text[]) AS kind, LATERAL (SELECT now() - make_interval(secs => $3)) AS t(at)"""


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.1))

    @app.job(max_tries=2, retry=Fixed(3600))
    async def sync(ctx):
        raise OSError(MARKUP)

    return app


async def add_ended(app, kinds, state="done", *, ago_s=0, tenant=None):
    await (await app._database()).fetch(HISTORY, kinds, state, ago_s, tenant)


async def back_off(app, jobs, **options):
    """Adds jobs that are retrying, while a worker runs."""
    await app.enqueue_many([app.new("sync", **options) for _ in range(jobs)])
    database = await app._database()
    await eventually(lambda: database.fetch("SELECT FROM rota.open_jobs HAVING bool_and(run_after > now() + '30m')"))


async def attention(client):
    """Returns the text and the links of each line."""
    page = (await client.get("/")).text
    card = page.partition('id="attention"')[2].partition("</section>")[0]
    return {
        " ".join(html.unescape(re.sub(r"<a .*?</a>|<[^>]*>", " ", row)).split()): [
            html.unescape(path) for path in re.findall(rf'href="{PREFIX}([^"]*)"', row)
        ]
        for row in re.findall(r"<li>(.*?)</li>", card, re.DOTALL)
    }


async def kinds(client, query=""):
    return re.findall(r'<tr id="kind-([^"]+)"', (await client.get(f"/?{query}")).text)


@pytest.mark.ci
async def test_an_outage_is_listed_with_links_and_a_tenant_sees_only_its_own(app, site):
    target = await app.webhooks.add("https://crm.example/secret", tenant="globex")
    await app.webhooks.disable(target.id)
    await app.webhooks.emit("order.paid", {}, tenant="globex")
    await add_ended(app, ["mail"] * 2, "failed", tenant="acme")
    await add_ended(app, ["export"] * 30, "failed", tenant="globex")
    await add_ended(app, ["old"], "failed", ago_s=3600, tenant="acme")
    async with working(app):
        await back_off(app, 20, tenant="acme")
        await app.enqueue("render", tenant="globex")
        await app.pause("render", paused_by="ann")
        client = await site.client("viewer", payloads=False)
        everything, acme = await attention(client), await attention(await site.client(tenant="acme"))
    assert acme == {
        "retrying sync has 20 jobs retrying": ["/jobs?kind=sync&state=retrying", "/errors?kind=sync"],
        "failing mail has 2 failed jobs in the last 5 min OSError: mail": [
            "/jobs?kind=mail&state=failed",
            "/errors?kind=mail",
        ],
    }
    expected = [
        "no worker render has 1 due job, and no live worker runs it",
        "failing export has 30 failed jobs in the last 5 min",
        *acme,
        "webhooks the webhook target crm.example is turned off",
        "paused The task render is paused by ann",
    ]
    # The test's server also has fsync turned off.
    found = [line for line in everything if not line.startswith("database")]
    assert [line[: len(start)] for line, start in zip(found, expected, strict=True)] == expected
    assert everything[found[4]] == [f"/webhooks/targets/{target.id}"]
    for path in (path for paths in everything.values() for path in paths):
        assert (await client.get(path)).status_code == 200, path


async def test_findings_of_doctor_are_listed_and_long_lists_are_cut(app, site):
    await app.enqueue_many([app.new(f"kind{number}", tenant="globex") for number in range(10)])
    await (await app._database()).fetch(
        "INSERT INTO rota.passes (name, schedule, priority, due_at, created_at, extra) "
        "VALUES ('nightly', 'cron 0 0 * * * UTC', 0, now() + interval '1 day', now(), false)"
    )
    await add_ended(app, ["mail"] * 501, "failed", tenant="globex")
    found = await attention(await site.client())
    assert {
        "workers no worker is running, and 10 jobs are due Start one: rota worker module:app": [
            "/?all_workers=true#workers"
        ],
        "no worker and 7 more tasks": ["/?all_kinds=true#kinds"],
        "no worker no live worker runs the schedule nightly": ["/periodic/task?name=nightly"],
    }.items() <= found.items()
    assert sum("has 1 due job" in line for line in found) == 3
    assert list(found)[-1].startswith("failing mail has at least 500 failed jobs")
    assert await attention(await site.client(tenant="acme")) == {}


async def test_many_kinds_can_be_searched_and_sorted(app, site):
    names = [f"kind{number:03}" for number in range(200)]
    await add_ended(app, [*names, *["kind150"] * 2, "kind120"])
    await add_ended(app, ["kind190"], "failed")
    await app.enqueue("kind199")
    await app.pause("kind180")
    client, troubled = await site.client(tenant="acme"), ["kind199", "kind190", "kind180"]
    assert await kinds(client) == [*troubled, *names[: KINDS_SHOWN - 5], "kind120", "kind150"]
    assert await kinds(client, "all_kinds=true") == [*troubled, *(name for name in names if name not in troubled)]
    assert await kinds(client, "sort=done") == ["kind150", "kind120", *names[: KINDS_SHOWN - 2]]
    assert (await kinds(client, "sort=done&reverse=true&all_kinds=true"))[-2:] == ["kind120", "kind150"]
    assert await kinds(client, "sort=kind&reverse=true") == names[::-1][:KINDS_SHOWN]
    assert await kinds(client, "q=+99+KIND&sort=kind") == ["kind099", "kind199"]
    assert await kinds(client, "q=%25") == []
    page = (await client.get("/?q=99")).text
    for column in re.findall(r'sort=(\w+)#kinds"', page):
        first = "kind199" if column in ("due", "oldest") else "kind099"
        assert (await kinds(client, f"q=99&sort={column}"))[0] == first, column


@pytest.mark.soak
async def test_search_and_order_work_without_scripts_and_survive_updates(app, site):
    await add_ended(app, [f"shop.{area}.tasks.job_{n}" for area in ("mail", "crm", "pay", "web") for n in range(50)])
    await add_ended(app, [f"shop.pay.tasks.job_{n}" for n in (7, 7, 7, 8, 9, 10)], "failed")
    async with working(app):
        await run_jobs(app, app.new("sync", max_tries=1), app.new("sync", max_tries=1))
        await back_off(app, 20)
        await app.enqueue_many([app.new(kind) for kind in (MARKUP, "render", "resize", "transcode", "upload")])
        for number in range(5):
            await app.pause(f"shop.web.tasks.job_{number}", note="A migration is running.")
        page = await site.page("/?q=pay.tasks.job_1", "operator")
        await expect(page.locator("#attention")).to_contain_text(f"OSError: {MARKUP}")
        await check_page(page, "overview-outage")

    plain = await site.page("/?period=day", java_script_enabled=False)
    await plain.get_by_role("link", name="Failed", exact=True).click()
    await plain.get_by_role("searchbox").fill("pay")
    await plain.get_by_role("button", name="Search").click()
    await expect(plain).to_have_url(re.compile(r"\?period=day&sort=failed&q=pay#kinds$"))

    await page.goto(plain.url)
    first = page.locator("#kinds tbody tr").first
    await expect(first).to_contain_text("shop.pay.tasks.job_7")
    await add_ended(app, ["shop.pay.tasks.job_30"] * 4 + ["shop.crm.tasks.job_1"] * 5, "failed")

    async def is_updated():
        await update_now(page)
        return "shop.pay.tasks.job_30" in await first.inner_text()

    await eventually(is_updated)
    await expect(page.get_by_role("searchbox")).to_have_value("pay")
    await expect(page.locator("[aria-sort=descending]")).to_have_text("Failed")
