"""Two Celery deployments with `broker_transport` share a schema and a topic exchange, and each has its own queue."""

import sys

import pytest

from tests.integration.programs import run

WARNING = "also goes to another deployment"
LIVE = {"QUEUE": "live", "OLD_URL": "redis://:s3cret@127.0.0.1/0"}
PROGRAM = """
    import os
    from celery import Celery

    app = Celery()
    app.conf.update(
        broker_url=os.environ["OLD_URL"],
        broker_transport="rota.contrib.celery:Transport",
        task_default_queue=os.environ["QUEUE"],
        task_default_exchange="tasks",
        task_default_exchange_type="topic",
        task_default_routing_key="task.default",
    )

    @app.task
    def charge():
        pass
"""


def send_twice(site, environ):
    """Returns the queues that the tasks have reached, and the sender's log."""
    site.sql("DELETE FROM rota.open_jobs")
    code = "from shop import charge; charge.delay(); charge.delay()"
    done = run([sys.executable, "-c", code], folder=site.folder, environ=site.environ | environ)
    assert done.status == 0, done.err
    return [queue for (queue,) in site.sql("SELECT DISTINCT queue FROM rota.jobs ORDER BY 1")], done.err


def test_a_sender_warns_once_if_its_task_reaches_the_queue_of_another_old_broker(site):
    site.write(PROGRAM, header="")
    assert send_twice(site, {"QUEUE": "staging", "OLD_URL": "redis://:s3cret@127.0.0.1/2"}) == (["staging"], "")
    queues, log = send_twice(site, LIVE)
    assert (queues, log.count(WARNING)) == (["live", "staging"], 1)
    assert "?schema=NAME" in log and "s3cret" not in log


@pytest.mark.ci
def test_two_services_of_one_old_broker_get_the_task_without_a_warning(site):
    site.write(PROGRAM, header="")
    send_twice(site, {"QUEUE": "audit", "OLD_URL": "redis://audit:other@127.0.0.1:6379"})
    assert send_twice(site, LIVE) == (["audit", "live"], "")
