"""A blueprint declares tasks and schedules without an app, and they enqueue through the app that includes it."""

from datetime import date

import pytest

import rota
from rota.testing import in_memory


def make_app(*blueprints, dsn=None, **options):
    app = rota.App(settings=rota.Settings(dsn=dsn), **options)
    for blueprint in blueprints:
        app.include(blueprint)
    return app


@pytest.fixture
def blueprint():
    return rota.Blueprint()


@pytest.fixture
def send(blueprint):
    @blueprint.task(max_tries=5)
    def send(day: date) -> date:
        return day

    return send


DAY = date(2030, 1, 2)


def declare_all(owner):
    @owner.task
    def alert(failure: rota.JobFailure): ...

    @owner.cron("0 3 * * *", tz="Asia/Tokyo", priority=3)
    @owner.task(on_failure=alert, queue="reports", lease_s=None)
    def report(): ...

    @owner.every(minutes=5, at_most_once=True)
    def tick(): ...

    @owner.job("raw", payload=int)
    def raw(ctx, payload): ...


def described(app):
    return {name: {**options, "payload_type": None} for name, (_, options) in app._functions.items()}, app._passes


@pytest.mark.parametrize("qualified", [False, True])
@pytest.mark.parametrize("is_late", [False, True])
def test_an_app_gets_what_its_own_decorators_would_declare(qualified, is_late):
    options = {"qualified_names": qualified, "defaults": {"max_tries": 9, "lease_s": 40}}
    direct, blueprint = make_app(**options), rota.Blueprint(qualified_names=qualified)
    declare_all(direct)
    app = make_app(*[blueprint] * is_late, **options)
    assert not app._handlers
    declare_all(blueprint)
    app.include(blueprint)
    assert described(app) == described(direct)
    assert [one.kind.is_periodic for one in app._handlers.values()] == [False, True, True, False]


def test_a_task_enqueues_only_after_the_include(blueprint, send):
    urgent = send.using(priority=5)
    assert send(DAY) == DAY
    with pytest.raises(rota.EnqueueError, match=r"'send'.*app\.include\(blueprint\)"):
        urgent.enqueue(DAY)
    app = make_app(blueprint)
    with in_memory(app) as queue:
        job = urgent.enqueue(DAY)
        queue.assert_enqueued(send, priority=5)
        queue.sync.drain()
        assert app.sync.result(job) == DAY


def test_mistakes_name_the_fix(blueprint, send):
    with pytest.raises(rota.SettingsError, match="Use max_tries"):
        blueprint.task(lambda: None, max_retries=3)
    with pytest.raises(rota.SettingsError, match=r"rota\.Blueprint\(qualified_names=True\)"):
        make_app(blueprint, qualified_names=True)
    with pytest.raises(rota.SettingsError, match=r"takes a rota\.Blueprint, not <module"):
        make_app(rota)
    other = rota.Blueprint()
    other.task(lambda: None, name="send")
    with pytest.raises(rota.SettingsError, match="Two tasks have the name 'send'"):
        make_app(blueprint, other)


def test_tasks_of_another_blueprint_can_be_scheduled_and_follow_a_failure(blueprint):
    package = rota.Blueprint(qualified_names=True)

    @package.task
    def clean(): ...

    blueprint.task(lambda: None, name="risky", on_failure=clean)
    app = make_app(blueprint, package)
    app.cron("@daily")(clean)
    assert [app._handlers["risky"].kind.on_failure] == list(app._passes) == [f"{__name__}.clean"]
    assert not make_app(package)._passes


def test_each_app_of_a_factory_gets_the_jobs_of_its_test_and_of_its_own_jobs(blueprint, send):
    forward = blueprint.task(lambda: send.enqueue(DAY).created, name="forward")
    first, second = make_app(blueprint), make_app(blueprint)
    with in_memory(first) as queue:
        forward.enqueue()
        with in_memory(second) as other:
            assert len(queue.sync.drain(reraise=True)) == 2
            other.assert_not_enqueued(send)
            with pytest.raises(rota.EnqueueError, match="different databases"):
                send.enqueue(DAY)


def test_a_task_does_not_guess_between_databases(blueprint, send):
    def refusing(name):
        def refuse(job):
            raise LookupError(name)
            yield

        app = make_app(blueprint, dsn=f"postgresql:///{name[0]}")
        app.enqueue_middleware(refuse)
        return app

    first, _ = refusing("a1"), refusing("a2")
    with pytest.raises(LookupError, match="a2"):
        send.enqueue(DAY)
    refusing("b")
    with pytest.raises(rota.EnqueueError, match="default=True"):
        send.enqueue(DAY)
    first.include(blueprint, default=True)
    with pytest.raises(LookupError, match="a1"):
        send.enqueue(DAY)


def test_a_program_may_use_the_name_include_itself():
    class Plugins(rota.App):
        def __init__(self):
            super().__init__(settings=rota.Settings())
            self.include = ["shop.mail"]

    app = Plugins()
    declare_all(app)
    assert (app.include, len(app._handlers)) == (["shop.mail"], 4)
