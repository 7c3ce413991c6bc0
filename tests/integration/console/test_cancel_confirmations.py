"""A confirmation that would cancel more jobs than it showed asks again."""

import html
import re

from tests.integration.console.sites import text_of
from tests.integration.queue.admin.seeding import one, state_of


async def confirm(client, page, operation):
    """Submits the page's form for an operation."""
    (form,) = [form for form in page.text.split("<form") if f'/actions/{operation}"' in form]
    fields = re.findall(r'name="(\w+)" value="([^"]*)"', form.partition("</form>")[0])
    return await client.submit(operation, **{name: html.unescape(value) for name, value in fields})


async def test_a_new_dependent_needs_a_new_confirmation(site):
    app, client = site.app, await site.client("operator")
    for operation in ("cancel_job", "delete_job"):
        job = await one(app, "scheduled")
        back = f"/jobs/{job}" if operation == "cancel_job" else "/jobs"
        page = await client.get(f"/jobs/{job}")
        dependents = []
        for form in (operation, "act_on_jobs"):
            dependents.append(await one(app, after=[job]))
            page = await confirm(client, page, form)
            assert "nothing was changed" in text_of(page)
            assert str(dependents[-1]) in text_of(page)
            assert {await state_of(app, other) for other in (job, *dependents)} == {"queued"}
        assert (await confirm(client, page, "act_on_jobs")).headers["location"].endswith(back)
        assert {await state_of(app, other) for other in dependents} == {"cancelled"}
