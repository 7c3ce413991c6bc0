"""The arguments that `app.jobs` refuses, its blocking version, and programs that have their own `app.jobs`."""

import pytest

import rota
from rota.testing import in_memory

app = rota.App(settings=rota.Settings())


@pytest.mark.parametrize("method", ["list", "count", "retry", "cancel"])
async def test_a_missing_value_never_widens_a_filter(method: str) -> None:
    missing = [
        {name: value}
        for name in ("task", "state", "tenant", "queue", "older_s", "newer_s", "since_s")
        for value in (None, "", [], {})
    ]
    for name in ("metadata", "payload"):
        missing += [{name: value} for empty in (None, "", [], {}) for value in (empty, {"user": empty})]
    for conditions in (*missing, {"ids": None}, {"ids": ""}, {"ids": [None]}, {"task": iter(())}):
        with in_memory(app), pytest.raises(rota.SettingsError, match="Give a value"):
            await getattr(app.jobs, method)(**{"task": "load", **conditions})


@pytest.mark.parametrize(
    ("method", "arguments", "message"),
    [
        ("retry", {"restart": True}, "needs a condition"),
        ("retry", {"state": "done"}, "use failed, cancelled, expired"),
        ("retry", {"task": "load", "restart": True, "keep_steps": True}, "only one of"),
        ("retry", {"task": "load", "keep_signals": True}, "needs restart or from_step"),
        ("cancel", {"user_id": 3}, "no condition 'user_id'"),
        ("count", {"state": "pending"}, "use queued, running, done"),
        ("count", {"tenant": 3}, "use a string"),
        ("count", {"metadata": "user=3"}, "use a dict"),
        ("count", {"metadata": {"user": [1, 2]}}, "one string, number or boolean"),
        ("count", {"queue": "Two words"}, "Invalid queue"),
        ("count", {"older_s": "2h"}, "use a number of seconds"),
        ("count", {"newer_s": float("nan")}, "use a number of seconds"),
        ("count", {"since_s": -1}, "at least 0"),
        ("cancel", {"since_s": 60}, "Use newer_s="),
        ("list", {"limit": 0}, "Invalid limit"),
    ],
)
def test_invalid_arguments(method: str, arguments: dict, message: str) -> None:
    with in_memory(app), pytest.raises(rota.SettingsError, match=message):
        getattr(app.sync.jobs, method)(**arguments)


def test_a_program_keeps_its_own_attribute_jobs() -> None:
    class Subclass(rota.App):
        def jobs(self) -> str:
            return "own"

    assigned = rota.App(settings=rota.Settings())
    assigned.jobs = lambda: "own"
    for own in (assigned, Subclass(settings=rota.Settings())):
        with in_memory(own):
            assert own.jobs() == own.on("eu").jobs() == "own"
            assert own.sync.jobs.count() == 0


def test_ages_follow_the_clock_of_the_queue() -> None:
    with in_memory(app) as queue:
        old = app.sync.enqueue("load").id
        queue.clock.advance(3600)
        new = app.sync.enqueue("load").id
        app.sync.cancel(old)
        assert [job.id for job in app.sync.jobs.list(older_s=60)] == [old]
        assert [job.id for job in app.sync.jobs.list(newer_s=60)] == [new]
        assert [job.id for job in app.sync.jobs.list(since_s=60)] == [old]
        queue.clock.advance(61)
        assert app.sync.jobs.count(since_s=60) == 0


def test_the_queue_ignores_a_connection() -> None:
    with in_memory(app):
        conn, key = object(), rota.open_key("k")
        job = app.sync.enqueue("load", dedupe=key, conn=conn)
        assert app.sync.find(key, conn=conn).id == app.sync.jobs.list(conn=conn)[0].id == job.id
        assert app.sync.cancel(job, conn=conn) == app.sync.status(job, conn=conn).state == "cancelled"
