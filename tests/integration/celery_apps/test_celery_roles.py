"""A role with an enqueuer's grants sends tasks and events, but no commands."""

import psycopg
import pytest

from tests.integration.celery_apps.rig import Shop, outcome
from tests.integration.io.test_recorded_history import as_role
from tests.integration.programs import WAIT_S
from tests.integration.project.roles import drop_roles, released_grants

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
REFUSED = "remote control needs the grants of a worker"
LISTEN = "INSERT INTO rota.celery_subscriptions VALUES ('monitor', 'celeryev', '', NULL, NULL, NULL, 'infinity');"


@pytest.fixture
def shop_of(migrated_dsn, psql, tmp_path, grants):
    psql(migrated_dsn, LISTEN + released_grants(grants, "past") + "GRANT SELECT ON rota.jobs TO past_enqueuer")
    yield lambda role: Shop(tmp_path, as_role(migrated_dsn, role), task_send_sent_event=True)
    psql(migrated_dsn, drop_roles("past"))


@pytest.mark.parametrize("grants", ["0.5.0"])
def test_only_a_workers_role_sends_commands(shop_of):
    with shop_of("worker") as shop, shop.celery_worker("-P", "threads") as worker, shop_of("enqueuer") as web:
        control = web.app.control
        for command in (control.shutdown, control.ping, lambda: control.revoke("later")):
            with pytest.raises(Exception, match=REFUSED):
                command()
        with pytest.raises(psycopg.errors.InsufficientPrivilege, match=REFUSED):
            web.sql("UPDATE rota.celery_subscriptions SET node = NULL")
        assert outcome(web.s("early", "retry", "ok").apply_async(task_id="later")) == 1
        assert len(web.sql("SELECT FROM rota.celery_messages WHERE envelope ~ 'task.sent'")) == 2  # one for the retry
        assert shop.app.control.ping(timeout=WAIT_S)
        shop.app.control.shutdown()
        assert worker.status() == 0


@pytest.mark.parametrize("grants", ["0.4.0"])
def test_a_role_without_access_to_events_sends_tasks_and_drops_events(shop_of):
    with shop_of("enqueuer") as web:
        assert [job.state for job in web.jobs(web.s("early", "ok").delay())] == ["queued"]
        # After an error, a sender would keep each event in memory for ever.
        with web.app.events.default_dispatcher(buffer_while_offline=False) as events:
            events.send("task-sent")
