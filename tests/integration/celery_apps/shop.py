"""A Celery application that knows nothing of Rota. SHOP_CONF has its settings, and it records events in a file."""

import json
import os
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

from celery import Celery, Task, signals
from celery.exceptions import Ignore, Reject, SoftTimeLimitExceeded

app = Celery("shop")
app.conf.update(json.loads(os.environ["SHOP_CONF"]))


def note(key, value):
    with open("events", "a") as file:
        file.write(json.dumps([key, value]) + "\n")


class Recording(Task):
    def on_success(self, retval, task_id, args, kwargs):
        note(task_id, "on_success")


def act(self, *actions, value=None):
    """Each run of the task takes the next action, and the last one is repeated."""
    runs = Path("events").read_text().count(json.dumps([self.request.id, "run"]))
    note(self.request.id, "run")
    ACTIONS[actions[min(runs, len(actions) - 1)]](self)
    return self.request.retries if value is None else value


def throw(error):
    raise error


def wait(task):
    while not Path(f"go-{task.request.id}").exists():
        time.sleep(0.02)


def stubborn(task):
    while True:
        with suppress(BaseException):
            time.sleep(600)
        note(task.request.id, "interrupted")


def catching(error, action):
    def run(task):
        with suppress(error):
            ACTIONS[action](task)

    return run


ACTIONS = {
    "ok": lambda task: None,
    "fail": lambda task: throw(ValueError("no stock")),
    "expected": lambda task: throw(KeyError("expected")),
    "flaky": lambda task: throw(ConnectionError("down")),
    "retry": lambda task: task.retry(countdown=0),
    "retry later": lambda task: task.retry(countdown=3600, queue="Slow"),
    "retry changed": lambda task: task.retry(countdown=0, kwargs={"value": "changed"}),
    "retry limited": lambda task: task.retry(countdown=0, time_limit=300 + task.request.retries),
    "retry expired": lambda task: task.retry(countdown=0.2, expires=0.1),
    "retry caught": catching(Exception, "retry"),
    "requeue": lambda task: throw(Reject("busy", requeue=True)),
    "reject": lambda task: throw(Reject("invalid")),
    "ignore": lambda task: (task.update_state(state="SKIPPED"), throw(Ignore())),
    "crash": lambda task: os.kill(os.getpid(), signal.SIGKILL),
    "exit": lambda task: sys.exit(3),
    "wait": wait,
    "wait and retry": lambda task: (wait(task), task.retry(countdown=0)),
    "progress": lambda task: (task.update_state(state="PROGRESS", meta={"row": 5}), wait(task)),
    "clean up": catching(SoftTimeLimitExceeded, "wait"),
    "stubborn": stubborn,
}
OPTIONS = {"bind": True, "base": Recording, "autoretry_for": (ConnectionError,), "default_retry_delay": 0}
early = app.task(name="early", max_retries=5, throws=(KeyError,), **OPTIONS)(act)
late = app.task(name="late", max_retries=5, acks_late=True, reject_on_worker_lost=True, **OPTIONS)(act)


@app.task(name="echo")
def echo(value):
    note("echo", repr(value))
    return value


@app.task(name="show")
def show(*args, **kwargs):
    return ascii((args, kwargs))


@app.task(name="unstorable")
def unstorable():
    return object()


@app.task(name="errback")
def errback(request, error, traceback):
    note(request.id, f"errback {type(error).__name__}")


@signals.task_revoked.connect
def on_revoked(request, terminated, expired, **_):
    note(request.id, "terminated" if terminated else "expired" if expired else "revoked")
