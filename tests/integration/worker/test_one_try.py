"""A crash does not repeat a job whose `max_tries=1` is written out."""

import os
import signal

import pytest

import rota
from rota.contrib.django.backend.options import combined
from rota.queue.crashes import is_strict
from tests.integration.programs import until

PAY = """
async def pay():
    started = pathlib.Path(f"{rota.current().id}.started")
    if started.exists():
        return "again"
    started.write_text(str(os.getpid()))
    await asyncio.sleep(600)
"""


def outcomes_after_a_crash(site, jobs, **environ):
    def pids():
        return [int(text) for file in site.folder.glob("*.started") if (text := file.read_text())]

    site.worker(**environ)
    until(lambda: len(pids()) == jobs, "all jobs have started")
    os.kill(pids()[0], signal.SIGKILL)
    site.sql("UPDATE rota.open_jobs SET lease_until = now() WHERE state = 'leased' AND lease_epoch = 1")
    site.worker(**environ)
    return site.outcomes()


@pytest.mark.soak
def test_a_payment_is_not_repeated(site):
    site.write(f"""{PAY}
once, thrice = app.task(pay, name="once", max_tries=1), app.task(pay, name="thrice", max_tries=3)
by_setting = app.task(pay, name="by_setting")
""")
    site.sql("SELECT rota.enqueue('once', '{}')")
    site.run("for task in once, thrice.using(max_tries=1), by_setting, once.using(max_tries=2): task.enqueue()")
    assert outcomes_after_a_crash(site, 5, ROTA_MAX_TRIES="1") == [("failed", None)] * 4 + [("done", "again")]


@pytest.mark.soak
def test_at_most_once_false_repeats_it(site):
    site.write(f"{PAY}pay = app.task(pay, max_tries=1, at_most_once=False)")
    site.run("pay.enqueue(); pay.enqueue()")
    assert outcomes_after_a_crash(site, 2) == [("done", "again")] * 2


@pytest.mark.parametrize(
    ("of_app", "of_backend", "own", "strict"),
    [
        ({}, {}, {}, False),
        ({"max_tries": 5}, {}, {}, False),
        ({"max_tries": 1}, {}, {}, True),
        ({}, {"max_tries": 1}, {}, True),
        ({}, {}, {"max_tries": 1}, True),
        ({}, {"at_most_once": False}, {"max_tries": 1}, False),
        ({"at_most_once": False}, {}, {"max_tries": 1, "retry": rota.Fixed(1)}, False),
    ],
)
def test_the_default_of_django_is_not_written_out(of_app, of_backend, own, strict):
    app = rota.App(defaults=of_app)
    app.job("pay", **combined(of_backend, own, of_app=of_app))(lambda: None)
    assert is_strict(app._handlers["pay"].kind) is strict
