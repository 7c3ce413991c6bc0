"""Every way to select jobs by an argument reads it by name and compares values, or refuses."""

import importlib
import inspect
import json
import pkgutil

import rota
import rota.testing
from rota.console.io import sections
from rota.console.io.section import Section
from rota.console.models.job_filters import JobFilterParams
from rota.tasks.io.jobs import Jobs
from rota.testing.memory import Memory
from tests.integration.console.sites import serving
from tests.unit.cli.test_help import COMMANDS as ALL_COMMANDS

COMMANDS = {
    "list": [],
    "cancel": ["--dry-run"],
    "delete": ["--dry-run", "--state", "queued,failed"],
    "move": ["--dry-run", "--to-queue", "other"],
    "retry": ["--dry-run", "--state", "failed"],
}
ROUTES = {
    ("GET", "/jobs"),
    ("GET", "/bulk-actions/preview"),
    ("POST", "/bulk-actions"),
    ("page", "/jobs"),
    ("page", "/workflows"),
    ("page", "/bulk-actions/new"),
}
METHODS = {"list", "count", "retry", "cancel"}
"""Of `app.jobs`. They share one search, which tests/conformance/test_argument_filters.py checks."""
ASSERTIONS = {f"assert_{verb}{where}" for verb in ("enqueued", "not_enqueued") for where in ("", "_on", "_on_sync")}
"""They share one comparison, which tests/unit/testing/test_added.py checks. The suite job_model covers Django."""
PROGRAM = """
    from decimal import Decimal

    @app.task(max_tries=1)
    def bill(price: Decimal, channel="email"):
        raise rota.Fail("declined")
"""
FILTER = ["price=9.9", "channel=email"]


def _routes(section):
    return [*(operation.signature for operation in section.operations), *section.pages]


def test_all_surfaces_are_listed():
    filtering = [name for name, one in ALL_COMMANDS.items() if any("--payload" in p.opts for p in one.params)]
    assert sorted(name.split()[-1] for name in filtering) == sorted(COMMANDS)

    routes = set()
    for module in pkgutil.walk_packages(sections.__path__, f"{sections.__name__}."):
        section = getattr(importlib.import_module(module.name), "section", None)
        for route in _routes(section) if isinstance(section, Section) else ():
            if issubclass(route.params, JobFilterParams):
                routes.add((getattr(route, "method", "page"), route.path))
    assert routes == ROUTES

    assert {name for name, _ in inspect.getmembers(Jobs, inspect.isfunction) if not name.startswith("_")} == METHODS
    assert {name for name in (*rota.testing.__all__, *dir(Memory)) if "enqueued" in name} == ASSERTIONS


async def test_the_commands_and_the_console_use_the_app_or_what_a_worker_has_stored(site):
    def count(command, **environ):
        flags = [flag for condition in FILTER for flag in ("--payload", condition)]
        done = site.rota("jobs", command, "--task", "bill", *flags, *COMMANDS[command], "--json", **environ)
        if done.status:
            return done.err
        report = json.loads(done.out)
        return len(report["jobs"]) if command == "list" else report["matched"]

    site.write(PROGRAM)
    site.sql("""SELECT rota.enqueue('bill', payload) FROM unnest(ARRAY[
        '{"price": "9.90"}', '{"price": "99"}', '{"price": "9.9", "channel": "sms"}']::jsonb[]) AS payload""")
    assert "Cannot check the payload filter" in count("cancel")
    assert count("cancel", ROTA_APP="shop:app") == count("list", ROTA_APP="shop:app") == 1
    mistaken = site.rota("jobs", "cancel", "--task", "bill", "--payload", "price=9,90", "--yes", ROTA_APP="shop:app")
    assert mistaken.status and "price is a number" in mistaken.err

    async with serving(rota.App(dsn=site.dsn)) as console:
        client, search, bulk = await console.client(), {"payload": FILTER}, {"payload": FILTER, "action": "cancel"}

        async def responses():
            return {
                ("GET", "/jobs"): await client.get("/api/jobs", params=search),
                ("GET", "/bulk-actions/preview"): await client.get("/api/bulk-actions/preview", params=bulk),
                ("page", "/jobs"): await client.get("/jobs", params=search),
                ("page", "/bulk-actions/new"): await client.get("/bulk-actions/new", params=bulk),
                ("POST", "/bulk-actions"): await client.post("/api/bulk-actions", json=bulk),
            }

        for route, response in (await responses()).items():
            assert "Cannot check the payload filter" in response.text, route

        assert site.rota("worker", "shop:app", "--burst").status in (0, 1)
        site.sql("""SELECT rota.enqueue('bill', '{"price": "9.900"}')""")
        assert {name: count(name) for name in COMMANDS} == {"list": 2, "cancel": 1, "delete": 2, "move": 1, "retry": 1}

        answers = await responses()
        assert {response.status_code for response in answers.values()} == {200}
        assert len(answers["GET", "/jobs"].json()["jobs"]) == 2
        assert (
            answers["GET", "/bulk-actions/preview"].json()["count"]
            == answers["POST", "/bulk-actions"].json()["total"]
            == 1
        )
