"""The names under which a task with `aliases` runs jobs."""

from dataclasses import dataclass

import pytest

import rota
from rota.queue.payloads.payload_type import check_entered
from rota.testing import in_memory


@dataclass
class Receipt:
    cents: int


def new_app(**settings):
    return rota.App(settings=rota.Settings(**settings))


async def awaited(arguments): ...


def test_an_alias_of_a_blueprints_task_has_its_options_and_its_result_type():
    app, blueprint = new_app(), rota.Blueprint()

    @blueprint.task(aliases=["bill"], max_tries=7)
    def charge(cents: int) -> Receipt:
        return Receipt(cents)

    app.include(blueprint)
    with in_memory(app) as queue:
        job = app.sync.enqueue("bill", {"cents": 5})
        (ran,) = queue.sync.drain()
        assert (ran.job.task, ran.job.max_tries) == ("bill", 7)
        assert app.sync.result(job) == Receipt(5)
    assert charge.new(1).kind == "charge"


def test_an_operator_enters_former_arguments_only_for_a_former_name():
    app = new_app()
    app.task(lambda cents: None, name="charge", aliases=["bill"], upgrade=lambda old: {"cents": old["euros"]})
    check_entered(app._handlers["bill"].kind.payload_type, '{"euros": 1}')
    for name, text in (("bill", "{}"), ("charge", '{"euros": 1}')):
        with pytest.raises(rota.PayloadError):
            check_entered(app._handlers[name].kind.payload_type, text)


def test_a_role_that_lists_a_task_runs_its_aliases():
    app = new_app(roles={"billing": ["charge"]}, role=("billing",))
    app.task(lambda: None, name="charge", aliases=["bill"])
    app.task(lambda: None, name="other", aliases=["another"])
    assert app._taken().keys() == {"charge", "bill"}


def test_a_scheduled_run_of_either_name_schedules_the_next():
    app = new_app()
    app.every(60)(app.task(lambda: None, name="report", aliases=["summary"]))
    assert {name: one.kind.is_periodic for name, one in app._handlers.items()} == {"report": True, "summary": True}


@pytest.mark.parametrize(
    "options",
    [
        {"aliases": "bill"},
        {"aliases": [1]},
        {"aliases": [""]},
        {"aliases": ["x" * 201]},
        {"aliases": ["charge"]},
        {"upgrade": "name"},
        {"upgrade": awaited},
    ],
)
def test_invalid_options_are_refused(options):
    with pytest.raises(rota.SettingsError, match="Task 'charge' has"):
        new_app().task(lambda: None, name="charge", **options)


@pytest.mark.parametrize(
    ("other", "problem"),
    [({"name": "bill"}, "another task's name"), ({"name": "pay", "aliases": ["bill"]}, "an alias of task 'charge'")],
)
def test_two_tasks_cannot_run_the_jobs_of_one_name(other, problem):
    app = new_app()
    app.task(lambda: None, name="charge", aliases=["bill"])
    app.task(lambda: None, **other)
    with pytest.raises(rota.SettingsError, match=problem):
        app._taken()


def test_an_enqueue_under_an_alias_has_the_rules_of_the_task():
    app = new_app()

    @app.task(
        aliases=["bill"],
        upgrade=lambda old: {"org": old["customer"]},
        priority=9,
        options=lambda org: {"tenant": org},
        at_most_once=True,
    )
    def charge(org: str): ...

    job = app.new("bill", {"customer": "acme"})
    assert (job.kind, job.payload, job.priority, job.tenant) == ("bill", '{"customer":"acme"}', 9, "acme")
    with pytest.raises(rota.EnqueueError, match="at most once"):
        app.new("bill", {"customer": "acme"}, max_tries=2)
    with pytest.raises(rota.PayloadError, match="Expected `str`"):
        app.new("bill", {"customer": 1})


def test_a_duplicate_gets_the_result_of_a_job_with_a_former_name():
    app, key = new_app(), rota.open_key("k")

    @app.task(aliases=["bill"])
    def charge(cents: int):
        return rota.current().step_sync("pay", lambda: cents)

    @app.task
    async def parent():
        ctx = rota.current()
        return await ctx.join("all", [await ctx.spawn("one", charge.using(dedupe=key).new(3))])

    with in_memory(app) as queue:
        waiting = parent.using(priority=1).enqueue()
        app.sync.enqueue("bill", {"cents": 1}, dedupe=key)
        duplicate = charge.using(dedupe=key).enqueue(2)
        queue.sync.drain()
        assert app.sync.result(duplicate) == app.sync.status(duplicate).result == 1
        assert app.sync.steps(duplicate)[0].result == 1
        assert app.sync.result(waiting) == [1]
