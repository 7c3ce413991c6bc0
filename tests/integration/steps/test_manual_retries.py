"""A manual retry continues a workflow, unless steps have run after its failure."""

import json

import pytest

SHOP = """
def do(name):
    if name == "never" or (name.startswith("hotel") and not os.path.exists("repaired")):
        raise ConnectionError(name)
    with open(f"{rota.current().job.kind}.log", "a") as log:
        print(name, file=log)

def step(name):
    return rota.current().step(name, do, name)

task = app.task(max_tries=1)

@task
def trip():
    step("flight")
    try:
        step("hotel")
    except rota.StepFailed:
        step("cancel")
        raise

@task
async def parallel_trip():
    flight, hotel = await asyncio.gather(step("flight"), step("hotel"), return_exceptions=True)
    if hotel:
        await step("cancel")
        raise hotel

@task
def last():
    step("flight")
    step("hotel")

@task
async def sibling():
    slow = rota.current().step("slow", asyncio.sleep, 0.2)
    for error in filter(None, await asyncio.gather(step("hotel"), slow, return_exceptions=True)):
        raise error

@task
def handled():
    try:
        step("never")
    except rota.StepFailed:
        step("fallback")
    step("hotel")

@task
async def limited():
    async def one(name, slots=asyncio.Semaphore(1)):
        async with slots:
            await step(name)
    await asyncio.gather(*map(one, ["flight", "hotel", "car"]))

@task
async def undone_by_sibling():
    async def fly():
        try:
            await asyncio.sleep(600)
        finally:
            await step("cancel")
    async with asyncio.TaskGroup() as group:
        group.create_task(fly())
        group.create_task(step("hotel"))

@task
async def undone_in_branch():
    async def branch():
        _, hotel = await asyncio.gather(step("flight"), step("hotel"), return_exceptions=True)
        await asyncio.gather(step("cancel"), step("refund"))
        raise hotel
    await asyncio.gather(branch())

@task
def mail():
    do("mail")

@task
async def parent():
    await rota.current().join("all", [await rota.current().spawn("child", last.new())], check=True)
"""
TRIPS = "trip.enqueue(); parallel_trip.enqueue()"


def fail(site, source):
    site.write(SHOP)
    site.run(source)
    worker = site.worker()
    assert "done" not in states(site)
    (site.folder / "repaired").touch()
    return worker


def states(site):
    return [state for state, _ in site.outcomes()]


def effects(site, task):
    return (site.folder / f"{task}.log").read_text().split()


def id_of(site, task):
    return str(site.sql("SELECT id FROM rota.jobs WHERE kind = %s", task)[0][0])


def test_ordinary_failures_continue(site):
    fail(site, "for one in last, sibling, handled, limited: one.enqueue()")
    done = site.rota("jobs", "retry", "--failed", "--yes")
    assert (done.status, states(site)) == (0, ["done"] * 4), done.out
    assert (effects(site, "last"), effects(site, "handled")) == (["flight", "hotel"], ["fallback", "hotel"])


def test_an_undo_in_another_asyncio_task_needs_a_choice(site):
    fail(site, "undone_by_sibling.enqueue(); undone_in_branch.enqueue()")
    assert json.loads(site.rota("jobs", "retry", "--failed", "--yes", "--json").out)["needs_choice"] == 2


def test_a_trip_that_was_undone_needs_a_choice(site):
    fail(site, TRIPS)
    assert_the_trips_need_a_choice(site)


def assert_the_trips_need_a_choice(site):
    trip = id_of(site, "trip")
    for selection in [trip], ["--failed", "--yes"]:
        done = site.rota("jobs", "retry", *selection)
        assert done.status == 1 and "After step 'hotel' failed, the task ran step 'cancel'" in done.out
    assert site.rota("jobs", "retry", trip, "--restart", "--dry-run").status == 0
    assert site.sql("SELECT count(*) FROM rota.open_jobs") == [(0,)]
    assert site.rota("jobs", "retry", trip, "--from-step", "flight").status == 0
    assert site.rota("jobs", "retry", "--failed", "--restart", "--yes").status == 0
    assert states(site) == ["done", "done"]
    assert effects(site, "trip") == ["flight", "cancel", "flight", "hotel"]
    assert effects(site, "parallel_trip").count("flight") == 2


@pytest.mark.ci
@pytest.mark.parametrize("by_filter", [False, True])
def test_dependents_are_named_and_retried_if_they_can_continue(site, by_filter):
    fail(site, """
        first = parent.enqueue()
        mail.using(after=[mail.using(after=[first]).enqueue()]).enqueue()
        app.sync.cancel(mail.using(after=[first]).enqueue())
        mail.using(after=[first, trip.enqueue()]).enqueue()
    """)  # fmt: skip
    retry = ["jobs", "retry", *(["--failed", "--task", "last", "--yes"] if by_filter else [id_of(site, "last")])]
    assert id_of(site, "parent") in site.rota(*retry, *["--dry-run"] * by_filter).out
    report = json.loads(site.rota(*retry, "--dependents", "--json").out)
    assert len((report if by_filter else report[0])["dependents"]) == 4
    assert states(site) == ["done", "done", "done", "cancelled", "failed", "cancelled", "done"]


@pytest.mark.ci
def test_scheduled_runs_are_retried_one_at_a_time_with_their_own_times(site):
    site.write("""
        from datetime import datetime

        @app.cron("* * * * * *")
        @app.task(max_tries=1)
        def report(due_at: datetime):
            os.stat("repaired")
            os.mkdir("running")
            time.sleep(0.5)
            os.rmdir("running")
            return due_at.timestamp()
    """)
    site.worker(), site.worker()
    site.wait_until("count(*) = 2 FROM rota.servers")
    site.wait_until("count(*) >= 2 FROM rota.jobs WHERE state = 'failed'")
    assert site.rota("jobs", "retry", "--failed", "--yes").status == 0
    site.wait_until("count(*) >= 2 FROM rota.jobs WHERE state = 'failed' AND lease_epoch = 2")
    (site.folder / "repaired").touch()
    site.wait_until("count(*) > 0 FROM rota.jobs WHERE state = 'done'")
    site.sql("CREATE TABLE failed AS SELECT id, payload FROM rota.jobs WHERE state = 'failed'")
    failed = site.sql("SELECT (payload ->> 'due_at')::timestamptz FROM failed ORDER BY id")
    assert site.rota("jobs", "retry", "--failed", "--yes").status == 0
    assert site.outcomes("id IN (SELECT id FROM failed)") == [("done", due_at.timestamp()) for (due_at,) in failed]
    site.wait_until("array_agg(order_key IS NULL) = '{t}' FROM rota.open_jobs")
    assert site.sql("SELECT last_error FROM rota.jobs WHERE state = 'failed'") == []
