"""When a task's `upgrade` is called, and what the task then gets."""

from datetime import UTC, datetime
from decimal import Decimal
from uuid import UUID, uuid4

import pydantic
import pytest

import rota
from rota.testing import in_memory

WHEN = datetime(2030, 1, 2, tzinfo=UTC)


def new_app():
    return rota.App(settings=rota.Settings())


def run(app, *jobs, **options):
    with in_memory(app, **options) as queue:
        app.sync.enqueue_many(jobs)
        return queue.sync.drain()


def to_cents(arguments):
    if "euros" in arguments:
        arguments["cents"] = arguments.pop("euros")
    arguments["cents"] *= 100
    return arguments


@pytest.mark.parametrize(
    ("name", "payload", "state", "result"),
    [
        ("charge", '{"cents": 5}', "done", 5),
        ("charge", '{"euros": 5}', "done", 500),
        ("charge", '{"euros": 5, "batch": {}}', "done", 500),
        ("bill", '{"cents": 5}', "done", 500),
        ("bill", '{"euros": 5}', "done", 500),
        ("charge", '{"cents": 5, "newer": 1}', "queued", None),
        ("charge", '{"newer": 1}', "queued", None),
        ("charge", '{"cents": "x"}', "failed", None),
        ("bill", "[]", "failed", None),
    ],
)
def test_only_a_job_that_has_a_former_name_or_does_not_fit_is_converted(name, payload, state, result):
    app = new_app()

    @app.task(aliases=["bill"], upgrade=to_cents)
    def charge(cents: int):
        return cents

    (ran,) = run(app, rota.NewJob(name, payload))
    assert (ran.state, ran.result) == (state, result)


def test_values_keep_their_types_whether_they_are_kept_renamed_changed_or_new():
    old, app, got = new_app(), new_app(), []

    @old.task
    def work(kept, renamed, changed, typed: datetime): ...

    def upgrade(arguments):
        arguments["changed"]["more"] = {1, 2}
        arguments["name"] = arguments.pop("renamed")
        return arguments | {"new": (Decimal("1.10"),)}

    @app.task("work", upgrade=upgrade)
    def current(kept, name, changed, typed: datetime, new):
        got.append((kept, name, changed, typed, new))

    run(app, work.new((1, WHEN), (Decimal("2.50"),), {"at": WHEN}, WHEN))
    assert got == [((1, WHEN), (Decimal("2.50"),), {"at": WHEN, "more": {1, 2}}, WHEN, (Decimal("1.10"),))]


def test_each_try_converts_the_same_input_and_a_new_payload_is_not_converted():
    app, got = new_app(), []

    @app.task(aliases=["bill"], upgrade=to_cents, retry=rota.Fixed(0))
    def charge(cents: int):
        got.append(cents)
        outcomes = [rota.Retry(), rota.Again(payload={"cents": 7}), rota.Retry(), rota.Again(), None]
        return outcomes[len(got) - 1]

    run(app, rota.NewJob("bill", '{"cents": 5}'))
    assert got == [500, 500, 7, 7, 7]


class Order(pydantic.BaseModel):
    id: UUID = pydantic.Field(default_factory=uuid4)


def test_a_replay_gets_the_generated_values_of_the_first_run():
    app, got = new_app(), []

    @app.task(upgrade=lambda arguments: {"order": arguments["former"]})
    def work(order: Order, key: UUID = pydantic.Field(default_factory=uuid4)):  # noqa: B008
        got.append((order.id, key))
        rota.current().step_sync("one", lambda: 1)

    run(app, rota.NewJob("work", '{"former": {}}'), replay_steps=True)
    assert len(got) == 2
    assert got[0] == got[1]


@pytest.mark.parametrize(
    ("upgrade", "problem"),
    [
        (lambda arguments: int(arguments["cents"]), "raised ValueError (test_upgrades.py:"),
        (lambda arguments: None, "returned NoneType"),
        (lambda arguments: {"cents": object()}, "Invalid argument for task 'charge': cents"),
    ],
)
def test_a_faulty_upgrade_fails_the_job_without_showing_its_arguments(upgrade, problem):
    app = new_app()

    @app.task(upgrade=upgrade)
    def charge(cents: int): ...

    (ran,) = run(app, rota.NewJob("charge", '{"cents": "secret"}'))
    assert ran.state == "failed"
    assert problem in str(ran.error)
    assert "secret" not in str(ran.error)


def rename_euros(arguments):
    if "euros" in arguments:
        arguments["cents"] = arguments.pop("euros") * 100
    return arguments


def test_an_argument_that_kwargs_would_take_is_converted():
    app = new_app()

    @app.task(upgrade=rename_euros, options=lambda cents: {"priority": cents})
    def charge(cents: int = 0, **extra):
        return [cents, extra]

    jobs = [rota.NewJob("charge", '{"euros": 5, "note": 1}'), charge.new(7, note=2)]
    assert [ran.result for ran in run(app, *jobs)] == [[7, {"note": 2}], [500, {"note": 1}]]
    assert charge.new(euros=3).priority == 300


def test_a_task_with_kwargs_is_not_converted_for_its_named_parameters():
    app = new_app()
    app.task(lambda cents, **extra: cents, name="charge", upgrade=to_cents)
    assert run(app, rota.NewJob("charge", '{"cents": 5, "batch": {}}'))[0].result == 5


@pytest.mark.parametrize(
    ("upgrade", "result"),
    [
        (lambda old: {"new": old["old"]}, None),
        (lambda old: {"new": old.get("old", []) + old.get("new", [])}, [1, 2]),
        (lambda old: {"new": [3]}, [3]),
        (lambda old: {"new": old["new"]}, [2]),
        (lambda old: old.pop("new") and {"new": old["old"]}, [1]),
    ],
)
def test_a_former_argument_does_not_silently_overwrite_a_current_one(upgrade, result):
    app = new_app()
    app.task(lambda new: new, name="work", upgrade=upgrade)
    (ran,) = run(app, rota.NewJob("work", '{"old": [1], "new": [2]}'))
    assert (ran.state == "done", ran.result) == (result is not None, result)
