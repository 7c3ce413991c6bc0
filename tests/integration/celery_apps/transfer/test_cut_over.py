"""The guide's cut-over, with real workers: a revoked task does not run, or the command warns that it may."""

import signal

import pytest

from tests.integration.celery_apps.rig import url_of
from tests.integration.celery_apps.transfer.deployment import Deployment
from tests.integration.io.test_recorded_history import as_role
from tests.integration.programs import until
from tests.integration.project.roles import current_grants, drop_roles

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
WARNING = "Revoked tasks may run"
SOAK = pytest.mark.soak


def revoke_one_of_two(old):
    """Leaves a worker with two tasks that are not due, and a chain whose last task is revoked."""
    for name in ("kept", "revoked"):
        old.app.send_task("work", task_id=name, countdown=3600)
    last = old.app.signature("work", task_id="revoked later")
    old.app.send_task("work", task_id="first", countdown=3600, chain=[last])
    until(lambda: len(old.scheduled()) == 3, "the worker holds the tasks")
    old.command("revoke", task_id=["revoked", "revoked later"])


def stop(worker):
    worker.signal(signal.SIGTERM)
    assert worker.status() == 0


def run_all(new):
    """Makes all jobs due, and returns the tasks that have run."""
    new.rota("jobs", "move", *new.sql("SELECT id::text FROM rota.open_jobs WHERE run_after > now()"), "--delay", "0s")
    return {name for event, name, *_ in new.drain() if event == "run" and not name.startswith("last-")}


@pytest.mark.parametrize(
    ("broker", "has_backend"),
    [("redis", False), pytest.param("redis", True, marks=SOAK), pytest.param("rabbitmq", False, marks=SOAK)],
)
def test_a_revoked_task_stays_revoked(tmp_path, new_broker, broker, has_backend):
    backend = new_broker("redis") if has_backend else None
    with (
        Deployment(tmp_path / "old", new_broker(broker), backend) as old,
        Deployment(tmp_path / "new", new_broker("rota"), backend) as new,
        old.worker("celery") as worker,
        new.worker("celery"),
    ):
        revoke_one_of_two(old)
        first = old.transfer(new.url, "--app", "shop:app")
        stop(worker)
        second = old.transfer(new.url, "--app", "shop:app")
        assert (first.status, second.status) == (1, 0) and WARNING not in first.err + second.err
        assert ("Revoke such tasks again" in second.err) == (not has_backend)
        assert run_all(new) == {"kept", "first"}
        assert {("dropped", "revoked"), ("dropped", "revoked later")} <= set(new.events())


def test_a_revocation_between_two_transfers_reaches_moved_and_held_tasks(tmp_path, new_broker):
    backend = new_broker("redis")
    with (
        Deployment(tmp_path / "old", new_broker("redis"), backend) as old,
        Deployment(tmp_path / "new", new_broker("rota"), backend) as new,
        old.worker("celery") as worker,
        new.worker("celery"),
    ):
        for name, queue in (("kept", "later"), ("moved", "later"), ("held", "celery")):
            old.app.send_task("work", task_id=name, queue=queue, countdown=3600)
        until(old.scheduled, "the worker holds a task")
        old.transfer(new.url, "--app", "shop:app")
        assert sorted(new.sql("SELECT execution_id FROM rota.open_jobs")) == ["kept", "moved"]
        old.command("revoke", task_id=["moved", "held"])
        stop(worker)
        assert old.transfer(new.url, "--app", "shop:app").status == 0
        new.command("add_consumer", queue="later")
        run_all(new)
        assert {name for event, name, *_ in new.drain("later") if event == "run" and "last-" not in name} == {"kept"}


@pytest.mark.parametrize("has_backend", [True, pytest.param(False, marks=SOAK)])
def test_after_the_shutdown_only_the_backend_knows_and_the_command_warns(tmp_path, new_broker, has_backend):
    backend = new_broker("redis") if has_backend else None
    with (
        Deployment(tmp_path / "old", new_broker("redis"), backend) as old,
        Deployment(tmp_path / "new", new_broker("rota"), backend) as new,
        old.worker("celery") as worker,
        new.worker("celery"),
    ):
        revoke_one_of_two(old)
        stop(worker)
        done = old.transfer(new.url, "--app", "shop:app")
        assert done.status == 0 and WARNING in done.err
        assert ("No result backend" in done.err) == ("revoked" in run_all(new)) == (not has_backend)


@SOAK
def test_a_revoked_job_is_discarded_by_a_worker_that_starts_later_on_redis(tmp_path, new_broker):
    with (
        Deployment(tmp_path / "old", new_broker("rota")) as old,
        Deployment(tmp_path / "new", new_broker("redis")) as new,
    ):
        old.app.control.revoke(["revoked", "not sent"])
        old.app.send_task("work", task_id="revoked", countdown=3600)
        done = old.transfer(new.url, "--app", "shop:app")
        assert done.status == 0 and "No worker of the destination" in done.err
        with new.worker("celery"):
            assert [event for event in new.drain() if event[1] == "revoked"] == [("dropped", "revoked")]


@SOAK
def test_a_role_that_may_only_enqueue_moves_a_revoked_task_as_expired(tmp_path, redis, migrated_dsn, psql):
    psql(migrated_dsn, current_grants("past") + "GRANT SELECT ON rota.jobs TO past_enqueuer")
    try:
        with (
            Deployment(tmp_path / "old", redis) as old,
            Deployment(tmp_path / "new", url_of(migrated_dsn, priority_order="lowest_first")) as new,
            old.worker(),
        ):
            for name in ("kept", "revoked"):
                old.app.send_task("work", task_id=name, countdown=3600)
            old.command("revoke", task_id="revoked")
            done = old.transfer(url_of(as_role(migrated_dsn, "enqueuer")), "--app", "shop:app")
            assert done.status == 0 and "the grants of a worker" in done.err
            assert new.sql("SELECT execution_id FROM rota.open_jobs WHERE expires_at < now()") == ["revoked"]
    finally:
        psql(migrated_dsn, drop_roles("past"))
