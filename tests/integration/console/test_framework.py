"""The behaviour that all pages and operations share, shown with a small section of notes."""

from typing import Annotated

import pytest
from msgspec import Meta, Struct

from rota.console import Role, User
from rota.console.io import main, templates
from rota.console.io.call import BODY_BYTES_MAX, Call
from rota.console.io.section import Section
from rota.console.parameters import Name, Params
from rota.console.problems import Problem
from rota.console.views import Page, Redirect
from tests.integration.console.browser import expect
from tests.integration.console.sites import MARKUP, PREFIX, check_page, serving, text_of, update_now

pytestmark = pytest.mark.ci

TEMPLATE = """
{% extends "layout.html" %}{% import "ui.html" as ui with context %}
{% block title %}Notes{% endblock %}
{% block content %}
{% call ui.heading("Notes") %}
{{ ui.action("add_note", "Add a fixed note", {"text": "fixed"}, confirm="Really?") }}
{% endcall %}
{% call ui.card("All notes", flush=true) %}{% call ui.table("Notes", ["_Select", "Text", "State", ">Length"]) %}
{% for note in notes|reverse %}
<tr id="note-{{ loop.revindex }}"><td><input type="checkbox" data-row aria-label="Select"></td>
<td><details><summary>{{ note }}</summary>More</details></td><td>{{ ui.state("done") }}</td>
<td class="number">{{ note|length|number }}</td></tr>
{% endfor %}
{% endcall %}{% endcall %}
{% call ui.card("New note") %}{% call ui.form("add_note") %}
{{ ui.field("text", "Text") }}{{ ui.field("copies", "Copies") }}<button class="primary">Add</button>
{% endcall %}{% endcall %}
{% endblock %}
"""


class NewNote(Params):
    text: Name
    copies: Annotated[int, Meta(ge=1, le=3)] = 1
    secret: str | None = None


class Notes(Struct):
    notes: list[str]


@pytest.fixture
def notes(monkeypatch):
    stored = []
    section = Section("Notes")

    @section.operation("GET", "/notes", role=Role.VIEWER)
    async def list_notes(call: Call, params: Params) -> Notes:
        """List the notes."""
        return Notes(stored)

    @section.operation("POST", "/notes", role=Role.OPERATOR)
    async def add_note(call: Call, params: NewNote) -> Notes:
        """Add a note."""
        if params.text == "taken":
            raise Problem(409, "This note exists.")
        if params.text == "bug":
            raise KeyError("internal detail")
        stored.extend([params.text] * params.copies)
        return Notes(stored)

    section.form(add_note)(lambda params, result: Redirect(message=f"Added {params.text}"))

    @section.page("/notes")
    async def notes_page(call: Call, params: Params) -> Page:
        return Page(templates._environment().from_string(TEMPLATE), {"notes": stored}, live_s=3600)

    sections = [*main._all_sections(), section]
    monkeypatch.setattr(main, "_all_sections", lambda: sections)
    return stored


@pytest.fixture
async def site(app, notes):
    async with serving(app) as running:
        yield running


async def test_it_is_closed_without_a_login(site):
    client = await site.anonymous()
    page, api = await client.get("/notes?a=b c"), await client.get("/api/notes")
    assert (page.status_code, page.headers["location"]) == (303, f"{PREFIX}/login?next=%2Fnotes%3Fa%3Db%2520c")
    assert (api.status_code, api.headers["www-authenticate"]) == (401, "Bearer")
    assert (await client.submit("add_note", text="x")).headers["location"] == f"{PREFIX}/login"


async def test_the_api_and_the_form_run_the_same_operation_and_are_audited(site, notes, migrated_dsn, psql):
    operator, viewer = await site.client("operator"), await site.client("viewer")
    assert (await operator.post("/api/notes", json={"text": "a", "secret": "hunter2"})).json() == {"notes": ["a"]}
    posted = await operator.submit("add_note", text=f" {MARKUP} ", copies="2", next="/notes?x=1")
    assert (posted.status_code, posted.headers["location"]) == (303, f"{PREFIX}/notes?x=1")
    assert (await operator.post("/api/notes", json={"text": "taken"})).status_code == 409
    assert (await viewer.post("/api/notes", json={"text": "b"})).status_code == 403
    assert (await viewer.submit("add_note", text="b")).status_code == 403
    assert notes == ["a", MARKUP, MARKUP]
    assert "Added &lt;img" in text_of(await operator.get("/notes"))
    assert "Added" not in text_of(await operator.get("/notes"))
    assert "add_note" not in (await viewer.get("/notes")).text
    log = psql(migrated_dsn, "SELECT outcome, action, details FROM rota.console_audit ORDER BY id")
    assert [line.split("|")[0] for line in log.splitlines()] == ["ok", "ok", "failed", "denied", "denied"]
    assert '"text": "a"' in log and "hunter2" not in log


async def test_requests_from_other_websites_change_nothing(site, notes):
    client = await site.client()
    await client.get("/notes")
    form = {"text": "x", "csrf": client.cookies["rota_csrf"]}
    refused = [
        await client.post("/actions/add_note", data={"text": "x"}),
        await client.post("/actions/add_note", data={**form, "csrf": "wröng"}),
        await client.post("/actions/add_note", data=form, headers={"Sec-Fetch-Site": "cross-site"}),
        await client.post("/api/notes", json={"text": "x"}, headers={"Sec-Fetch-Site": "same-site"}),
        await client.post("/api/notes", json={"text": "x"}, headers={"Origin": "http://other.example"}),
    ]
    assert [response.status_code for response in refused] == [403] * 5
    fetched = await client.get("/actions/add_note", params=form)
    assert (fetched.status_code, fetched.headers["allow"]) == (405, "POST")
    assert notes == []


async def test_bad_requests_name_their_field(site, notes):
    client = await site.client()

    async def endless():
        for _ in range(BODY_BYTES_MAX // 65536 + 1):
            yield b" " * 65536

    responses = [
        await client.post("/api/notes", json={"text": "x", "copies": 4}),
        await client.post("/api/notes", json={"text": "x", "copy": 2}),
        await client.post("/api/notes?copies=2", json={"text": "x"}),
        await client.post("/api/notes", content=b"{"),
        await client.post("/api/notes", content=endless()),
        await client.get("/api/notes?sort=up"),
    ]
    assert [(response.status_code, response.json()["field"]) for response in responses] == [
        (400, "copies"),
        (400, "copy"),
        (400, "copies"),
        (400, "body"),
        (413, "body"),
        (400, "sort"),
    ]
    assert notes == []


async def test_a_bug_reveals_nothing_to_the_client(site):
    response = await (await site.client()).post("/api/notes", json={"text": "bug"})
    assert response.status_code == 500 and "internal detail" not in response.text


async def test_the_host_application_can_authenticate(app, notes):
    def authenticate(request):
        return User("host user", "viewer", None) if request.headers.get("x-user") else None

    async with serving(app, authenticate=authenticate, login_url="/signin?app=1") as site:
        client = await site.anonymous()
        assert (await client.get("/notes")).headers["location"] == "/signin?app=1&next=%2Fops%2Frota%2Fnotes"
        assert (await client.get("/api/notes")).status_code == 401
        assert (await client.get("/login")).status_code == 404
        page = await client.get("/notes/", headers={"X-User": "1"})
        assert "host user" in page.text and "default-src 'none'" in page.headers["content-security-policy"]


async def test_returning_to_a_tab_that_is_still_loading_causes_no_script_error(site, notes):
    async def switch_tab_before_the_body_is_parsed(route):
        response = await route.fetch()
        event = "document.dispatchEvent(new Event('visibilitychange')); window.switched = !document.body;"
        await route.fulfill(response=response, body=await response.text() + event)

    page = await site.page("/notes")
    await page.route("**/console.js*", switch_tab_before_the_body_is_parsed)
    await page.reload()
    assert await page.evaluate("window.switched") is True
    assert site.faults == []


async def test_forms_and_live_updates_in_a_browser(site, notes):
    page = await site.page("/notes")
    await page.get_by_label("Text").fill(MARKUP)
    await page.get_by_label("Copies").fill("many")
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("alert")).to_have_text("Invalid “Copies”: expected a whole number.")
    await expect(page.get_by_label("Copies")).to_be_focused()
    await check_page(page, "form-error")
    await page.get_by_label("Copies").fill("")
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("status")).to_have_text(f"Added {MARKUP}")

    await page.get_by_role("button", name="Add a fixed note").click()
    await page.keyboard.press("Escape")
    await page.get_by_role("button", name="Add a fixed note").click()
    await page.get_by_role("dialog").get_by_role("button", name="Add a fixed note").click()
    await expect(page.get_by_role("status")).to_have_text("Added fixed")
    assert notes == [MARKUP, "fixed"]

    # An update keeps what the user opened, typed and focused.
    await page.get_by_label("Text").fill("draft")
    await page.locator("#note-1 summary").click()
    notes.append("third")
    await update_now(page)
    await expect(page.locator("summary")).to_have_text(["third", "fixed", MARKUP])
    await expect(page.locator("details[open] summary")).to_have_text([MARKUP])
    await expect(page.locator("#note-1 summary")).to_be_focused()
    await expect(page.get_by_label("Text")).to_have_value("draft")

    await page.locator("#note-1 input").check()
    assert await page.evaluate("isBusy()")
    await page.get_by_title("Switch between light and dark").click()
    await page.reload()
    await expect(page.locator("html")).to_have_attribute("data-theme", "dark")
