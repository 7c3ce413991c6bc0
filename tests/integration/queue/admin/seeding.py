"""Puts jobs into any state, through the statements that a worker uses."""

from rota.model.ids import Holder
from rota.queue.job import ClaimRequest, Finish, Outcome

HOLDER = Holder("web-1:7:aa")


async def claim(app, kind, count=1):
    jobs = await (await app._store()).claim([ClaimRequest(kind, count, 300.0, 1)], holder=HOLDER)
    assert len(jobs) == count
    return jobs


async def add(app, state="queued", *, count=1, kind=None, payload=None, error="Boom", result=None, **options):
    """Adds jobs in a state, or "scheduled" for queued jobs that are not due. The kind defaults to the state's name."""
    kind, store = kind or state, await app._store()
    if state == "scheduled":
        options["delay_s"] = 3600
    ids = [job.id for job in await app.enqueue_many([app.new(kind, payload, **options)] * count)]
    if state == "cancelled":
        await store.cancel(ids)
    elif state in ("leased", "done", "failed"):
        jobs = await claim(app, kind, count)
        if state != "leased":
            reason = error if state == "failed" else None
            await store.finish([Finish(job.lease, Outcome(state), error=reason, result=result) for job in jobs])
    return ids


async def one(app, state="queued", **options):
    (job_id,) = await add(app, state, **options)
    return job_id


async def query(app, sql, *args):
    return await (await app._database()).fetch(sql, *args)


async def state_of(app, job_id):
    rows = await query(app, "SELECT state FROM rota.jobs WHERE id = $1", job_id)
    return rows[0]["state"] if rows else None


async def states(app):
    return dict(await query(app, "SELECT state, count(*) FROM rota.jobs GROUP BY state"))


async def add_log(app, job_id, events):
    await query(
        app,
        "INSERT INTO rota.job_logs (job_id, epoch, number, logged_at, level, event, fields) "
        "SELECT $1, 1, n, now(), 'info', event, jsonb_build_object('about', event) "
        "FROM unnest($2::text[]) WITH ORDINALITY AS line(event, n)",
        job_id,
        events,
    )


DECLARE = """
    INSERT INTO rota.declared_kinds (kind, roles, limits, signature)
    SELECT DISTINCT kind, '{default}'::text[], '{}'::jsonb, '{}'::jsonb FROM rota.jobs
    ON CONFLICT (kind) DO UPDATE SET signature = EXCLUDED.signature"""
"""Declares the tasks of all jobs as a worker would whose handlers take plain JSON, for a filter on the payload."""
