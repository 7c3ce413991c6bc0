"""A job that runs again on a real worker ends as a fresh one would, or its plan names the difference."""

import json

from tests.integration.contrib.test_django_queries import SETTINGS

SHOP = """
import json

def do(name):
    if name in ("hotel", "page 4", "report") and not os.path.exists("repaired"):
        raise ConnectionError(name)
    with open(f"{rota.current().job.kind}.log", "a") as log:
        print(name, file=log)

def step(name, *function):
    return rota.current().step(name, *function or (do, name))

def load(last=5):
    ctx = rota.current()
    for page in range(json.loads(ctx.job.progress or "{}").get("next_page", 1), last + 1):
        do(f"page {page}")
        ctx.progress(next_page=page + 1)

def cancel_slowly():
    do("cancel")
    time.sleep(0 if os.path.exists("repaired") else 600)

async def cancel_in_loop():
    do("cancel")
    await asyncio.sleep(600)

task = app.task(max_tries=1)

@app.task(max_tries=1, isolation="process")
def copy_in_child():
    step("truncate")
    step("load", load)

@task
async def copy_in_loop():
    await step("truncate")
    await step("load", load)

@app.task(max_tries=1, isolation="process")
def copy_and_report():
    step("truncate")
    load(3)
    step("report")

@app.task(max_tries=1, timeout_s=1)
def killed_undo():
    step("flight")
    try:
        step("hotel")
    except rota.StepFailed:
        step("cancel", cancel_slowly)
        raise

@task
async def abandoned_undo():
    await step("flight")
    try:
        await step("hotel")
    except rota.StepFailed as failure:
        try:
            await asyncio.wait_for(step("cancel", cancel_in_loop), 0.5)
        finally:
            raise failure

@app.task(max_tries=1, isolation="process")
def quoted_failure():
    try:
        step("hotel")
    except rota.StepFailed as failure:
        step("notify")
        return rota.Fail(f"No booking: {failure}")

@task
def own_failure():
    try:
        step("hotel")
    except rota.StepFailed:
        step("tent")
    do("report")

@app.task
def undo(failure=None): ...

@app.task(max_tries=1, isolation="process", on_failure=undo)
def undone_by_jobs():
    step("flight")
    undo.using(dedupe=rota.forever_key("before the failure")).enqueue()
    try:
        step("hotel")
    except rota.StepFailed:
        undo.enqueue()
        raise

@task
def order():
    if not rota.current().wait("paid", timeout_s=0):
        return "not paid"
    step("hotel")
    return "shipped"
"""


def fail(site, source, **environ):
    """Runs the jobs until they have ended, repairs their cause, and returns their IDs by task."""
    site.write(SHOP)
    site.run(source)
    site.worker(ROTA_TIMEOUT_GRACE_S="0.1", **environ)
    assert {state for state, _ in site.outcomes("kind <> 'undo'")} == {"failed"}
    (site.folder / "repaired").touch()
    return dict(site.sql("SELECT kind, id::text FROM rota.jobs"))


def retry(site, job_id, *options):
    (report,) = json.loads(site.rota("jobs", "retry", job_id, *options, "--json").out)
    return report


def effects(site, task):
    return (site.folder / f"{task}.log").read_text().splitlines()


def pages(*numbers):
    return [f"page {number}" for number in numbers]


def test_progress_is_cleared_with_its_step(site):
    jobs = fail(site, "copy_in_child.enqueue(); copy_in_loop.enqueue()")
    assert retry(site, jobs["copy_in_child"], "--from-step", "load")["notes"] == ["Its progress is cleared."]
    retry(site, jobs["copy_in_loop"], "--restart")
    assert site.outcomes() == [("done", None)] * 2
    assert effects(site, "copy_in_child") == ["truncate", *pages(1, 2, 3), *pages(1, 2, 3, 4, 5)]
    assert effects(site, "copy_in_loop") == ["truncate", *pages(1, 2, 3), "truncate", *pages(1, 2, 3, 4, 5)]


def test_a_plain_retry_continues_unless_a_step_has_followed_the_failure(site):
    jobs = fail(site, "for one in copy_in_loop, copy_and_report, quoted_failure, own_failure: one.enqueue()")
    assert retry(site, jobs["copy_in_loop"])["outcome"] == retry(site, jobs["own_failure"])["outcome"] == "queued"
    assert retry(site, jobs["copy_and_report"], "--from-step", "report")["outcome"] == "queued"
    assert retry(site, jobs["quoted_failure"])["outcome"] == "needs_choice"
    retry(site, jobs["quoted_failure"], "--keep-steps")
    assert site.outcomes() == [("done", None)] * 4
    assert effects(site, "copy_in_loop") == ["truncate", *pages(1, 2, 3, 4, 5)]
    assert effects(site, "copy_and_report") == ["truncate", *pages(1, 2, 3), "report"]
    assert effects(site, "quoted_failure") == ["notify", "hotel"]
    assert effects(site, "own_failure") == ["tent", "report"]


def test_an_interrupted_undo_needs_a_choice(site):
    jobs = fail(site, "killed_undo.enqueue(); abandoned_undo.enqueue()")
    assert "interrupted" in site.rota("jobs", "show", jobs["killed_undo"]).out
    for job_id in jobs.values():
        report = retry(site, job_id)
        assert report["outcome"] == "needs_choice"
        assert report["notes"] == ["After step 'hotel' failed, the task ran step 'cancel'."]
        retry(site, job_id, "--restart")
    assert site.outcomes() == [("done", None)] * 2
    assert effects(site, "killed_undo") == effects(site, "abandoned_undo") == ["flight", "cancel", "flight", "hotel"]


def test_the_plan_names_undo_jobs_and_signals(site):
    jobs = fail(site, "undone_by_jobs.enqueue(); app.sync.signal(order.enqueue(), 'paid')")
    _, *undos = (job_id for (job_id,) in site.sql("SELECT id::text FROM rota.jobs WHERE kind = 'undo' ORDER BY id"))
    report = retry(site, jobs["undone_by_jobs"])
    assert report["outcome"] == "queued"
    assert report["notes"] == [f"Its failure has enqueued jobs {', '.join(undos)}, which may undo its work."]

    assert "It discards signal 'paid'" in site.rota("jobs", "retry", jobs["order"], "--restart", "--dry-run").out
    assert "needs --restart" in site.rota("jobs", "retry", jobs["order"], "--keep-signals").err
    assert "notes" not in retry(site, jobs["order"], "--restart", "--keep-signals")
    assert site.outcomes("kind = 'order'") == [("done", "shipped")]


IMPORT = """
    import contextlib, django, os, rota
    django.setup()
    from django.db import connection, transaction
    from rota.contrib.django import make_app
    app = make_app()

    def import_page(name, page):
        with connection.cursor() as cursor:
            cursor.execute("INSERT INTO rows SELECT %s, %s * 10 + generate_series(0, 9)", [name, page])
        if page == 6 and not os.path.exists(name):
            os.mkdir(name)
            raise ConnectionError

    @app.task(retry=rota.Fixed(0))
    def import_pages(name, pages=10):
        ctx = rota.current()
        with transaction.atomic() if name == "atomic" else contextlib.nullcontext():
            for page in range(pages):
                ctx.step(f"page-{page}", import_page, name, page, conn=connection)
                ctx.progress((page + 1) / pages)
"""


def test_the_recipe_for_resuming_is_right_in_a_transaction_and_with_a_progress_bar(site):
    site.write(SETTINGS, name="config.py", header="")
    site.write(IMPORT, header="")
    site.sql("CREATE TABLE rows (name text, number integer)")
    for name in ("atomic", "plain"):
        site.sql("SELECT rota.enqueue('import_pages', jsonb_build_object('name', %s::text))", name)
    site.worker(DJANGO_SETTINGS_MODULE="config", DRIVER="psycopg")
    assert site.outcomes() == [("done", None)] * 2
    rows = site.sql("SELECT name, count(*), count(DISTINCT number) FROM rows GROUP BY name ORDER BY name")
    assert rows == [("atomic", 100, 100), ("plain", 100, 100)]
    assert site.sql("SELECT progress FROM rota.jobs") == [({"fraction": 1},)] * 2
