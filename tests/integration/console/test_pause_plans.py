"""The page, the API and the command follow one plan for a pause and for a resume."""

from rota.queue.io.pauses import pauses_holding
from rota.queue.pause import describe_pauses


async def test_the_pauses_that_hold_a_job_are_those_of_its_task_queue_and_tenant(site):
    app = site.app
    held = await app.enqueue("encode", queue="video", tenant="acme")
    free = await app.enqueue("mail")
    await app.pause(queue="video")
    await app.pause(tenant="acme")
    await app.pause(tenant="globex")
    found = await pauses_holding(await app._database(), [held.id, free.id])
    assert list(found) == [held.id]
    assert describe_pauses(found[held.id]) == "the pauses of the queue video and the tenant acme"
