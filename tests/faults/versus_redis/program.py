"""The Celery application that runs on both brokers. Its tasks only wait, and record their runs in a file."""

import json
import os
import time
from pathlib import Path

from celery import Celery
from celery.exceptions import Reject

app = Celery("program", fixups=[])
app.conf.update(json.loads(os.environ["PROGRAM_CONF"]))


def record(event, task_id, **fields):
    with Path("events").open("a") as file:
        file.write(json.dumps({"event": event, "id": task_id, "at": time.time(), **fields}) + "\n")


def work(task, *, sleep_s=0, gate=None, retries=0, requeues=False, fails=False):
    """Waits for a time and then for the file `gate`, and ends as its other arguments say."""
    request = task.request
    record("start", request.id, redelivered=bool(request.delivery_info.get("redelivered")))
    time.sleep(sleep_s)
    while gate and not Path(gate).exists():
        time.sleep(0.05)
    if requeues and not (requeued := Path(f"requeued-{request.id}")).exists():
        requeued.touch()
        raise Reject(requeue=True)
    if request.retries < retries:
        raise task.retry(countdown=0.3, max_retries=2)
    if fails:
        raise ValueError(request.id)
    return request.id


app.task(work, name="early", bind=True)
app.task(work, name="late", bind=True, acks_late=True, reject_on_worker_lost=True)


@app.task(name="errback")
def errback(request, error, traceback):
    record("errback", request.id)
