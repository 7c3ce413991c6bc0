"""The console's script keeps what was typed, and sends it only where its user meant it to go."""

import pytest

import rota
from rota.console import Role, User
from rota.console.io import main, templates
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import Name, Params
from rota.console.views import Page, Redirect
from tests.integration.console.browser import expect
from tests.integration.console.sites import check_page, serving, update_now

pytestmark = pytest.mark.ci

TEMPLATE = """
{% extends "layout.html" %}{% import "ui.html" as ui with context %}
{% block title %}Approvals{% endblock %}
{% block content %}
{{ ui.heading("Approvals", "Waiting for " ~ waiting|join(", ")) }}
{% for name in waiting %}
{% call ui.card(name) %}
{% call ui.form("approve", {"name": name}) %}
{{ ui.field("answer", "Answer of " ~ name) }}<button>Send</button>
{% endcall %}
{{ ui.action("approve", "Reject", {"name": name, "answer": "no"}, confirm="Reject?") }}
{% endcall %}
{% endfor %}
{% endblock %}
"""


class Approval(Params):
    name: Name
    answer: Name


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    @app.task
    def digest(): ...

    return app


@pytest.fixture
def approvals(monkeypatch):
    """Returns the names that a page is waiting for, and the answers that it has received."""
    waiting, answers, section = ["manager"], [], Section("Approvals")

    @section.operation("POST", "/approve", role=Role.OPERATOR)
    async def approve(call: Call, params: Approval) -> None:
        answers.append((params.name, params.answer))

    section.form(approve)(lambda params, result: Redirect(message=f"Sent {params.answer}.", tone="info"))

    @section.page("/approvals")
    async def approvals_page(call: Call, params: Params) -> Page:
        return Page(templates._environment().from_string(TEMPLATE), {"waiting": waiting}, live_s=3600)

    sections = [*main._all_sections(), section]
    monkeypatch.setattr(main, "_all_sections", lambda: sections)
    return waiting, answers


async def test_typed_input_stays_with_its_form_through_updates_and_a_host_login(app, approvals):
    (waiting, answers), users = approvals, [User("ann", "operator", None)]
    async with serving(app, authenticate=lambda _: users[-1], login_url="/signin") as site:
        page = await site.page("/approvals", None)
        heading, status = page.locator(".heading p"), page.get_by_role("status")
        await page.get_by_label("Answer of manager").fill("yes")
        await heading.click()

        waiting.insert(0, "legal")
        await update_now(page)
        await expect(heading).to_have_text("Waiting for legal, manager")
        await expect(page.get_by_label("Answer of legal")).to_have_value("")
        await expect(page.get_by_label("Answer of manager")).to_have_value("yes")

        waiting[:] = ["legal", "finance"]
        await update_now(page)
        await expect(status).to_contain_text("the form in which you typed has changed")
        await expect(page.get_by_role("heading", level=2)).to_have_text(["legal", "manager"])
        await check_page(page, "form-outdated")

        users.append(None)
        await update_now(page)
        await expect(status).to_contain_text("Your session has ended")
        await page.get_by_role("button", name="Send").last.click()
        await expect(page.get_by_role("alert")).to_contain_text("Your session has ended, so nothing was changed")
        await check_page(page, "session-ended")
        async with page.context.expect_page() as opened:
            await page.get_by_role("alert").get_by_role("link", name="Log in").click()
        await (await opened.value).wait_for_url("**/signin?next=*approvals")

        users.pop()
        await page.bring_to_front()
        await page.get_by_role("button", name="Send").last.click()
        await expect(page.locator(".notice.info")).to_have_text("Sent yes.")

        await page.get_by_role("button", name="Reject").last.click()
        await page.locator("[name=name][value=finance]").last.evaluate("field => field.value = 'other'")
        await page.get_by_role("dialog").get_by_role("button", name="Reject").click()
        await expect(status).to_have_text("Sent no.")
        assert answers == [("manager", "yes"), ("finance", "no")]


async def test_a_refused_form_names_labels_and_keeps_the_edits_of_both_users(app, site):
    await app.schedules.set("daily", "digest", every_s=60)
    page = await site.page("/periodic/schedules/schedule?name=daily", "operator")
    alert, save = page.get_by_role("alert"), page.get_by_role("button", name="Save")
    await page.get_by_label("Or an interval").fill("often")
    await save.click()
    await expect(alert).to_contain_text("Invalid “Or an interval”:")
    for message, shown in {
        "Give every_s or max_tries, not 'every_s'.": "Give “Or an interval” or “Tries”, not 'every_s'.",
        "The field kind is required. A queue has a priority.": "The field “Task” is required. A queue has a priority.",
        "Invalid payload: max_tries is unknown.": "Invalid “Payload”: max_tries is unknown.",
    }.items():
        assert await save.evaluate("(button, text) => withLabels(button.form, text)", message) == shown

    await page.get_by_label("Or an interval").fill("5m")
    await app.schedules.set("daily", "digest", every_s=90, priority=3)
    await save.click()
    await expect(alert).to_contain_text("This schedule has changed")
    await check_page(page, "form-stale")
    await page.get_by_role("button", name="Load the current values and keep my changes").click()
    await expect(page.locator(".form-error")).to_contain_text("is now 90, and your value would replace that")
    await expect(page.locator(".form-error")).to_contain_text("“Priority” is now 3.")
    await check_page(page, "form-merged")
    await save.click()
    await expect(page.get_by_role("status")).to_have_text("daily was saved.")
    stored = await app.schedules.get("daily")
    assert (stored.every_s, stored.priority) == (300, 3)
