"""Options and names that an app sets for all of its kinds."""

import subprocess
import sys

import pytest

import rota
from rota.testing import in_memory


def make_app(**options):
    return rota.App(settings=rota.Settings(dsn="postgresql://localhost/none"), **options)


async def work():
    return rota.current().metadata


def test_a_kinds_own_options_override_the_defaults_and_drop_those_that_they_contradict():
    retry = rota.Exponential(first_s=5)
    app = make_app(defaults={"timeout_s": 60, "max_tries": 7, "retry": retry, "on_failure": "alert"})
    app.task(work, name="plain")
    app.task(work, name="own", timeout_s=None, max_tries=2)
    app.task(work, name="once", at_most_once=True)
    app.job("alert", isolation="thread")(lambda: None)
    app.every(60, name="periodic")(work)
    kinds = {name: handler.kind for name, handler in app._handlers.items()}
    assert {name: (kind.timeout_s, kind.retry == retry, kind.on_failure) for name, kind in kinds.items()} == {
        "plain": (60, True, "alert"),
        "own": (None, True, "alert"),
        "once": (60, False, "alert"),
        "alert": (None, True, None),
        "periodic": (60, True, "alert"),
    }
    assert [app.new(name).max_tries for name in ("plain", "own", "once")] == [7, 2, None]


def test_a_default_of_another_queue_gets_advice():
    with pytest.raises(rota.SettingsError, match="Use timeout_s"):
        make_app(defaults={"time_limit": 60})


def test_qualified_names_have_the_module_and_a_job_keeps_its_metadata():
    app = make_app(qualified_names=True)
    task = app.task(work)
    app.task(work, name="chosen")
    assert list(app._handlers) == [f"{__name__}.work", "chosen"]
    with in_memory(app) as queue:
        task.using(metadata={"request": 7}).enqueue()
        assert queue.sync.drain()[0].result == {"request": 7}


def test_a_script_has_the_names_that_its_worker_has(tmp_path):
    (tmp_path / "shop").mkdir()
    program = "import rota\napp = rota.App(qualified_names=True)\n@app.task\ndef send(): ...\nprint(send.name)"
    for path, arguments, name in (
        ("mail.py", ["mail.py"], "mail.send"),
        ("shop/mail.py", ["-m", "shop.mail"], "shop.mail.send"),
    ):
        (tmp_path / path).write_text(program)
        assert subprocess.check_output([sys.executable, *arguments], cwd=tmp_path, text=True).strip() == name


def test_a_task_overrides_or_clears_the_default_queue():
    app = make_app(defaults={"queue": "bulk"})
    app.task(work, name="plain")
    app.task(work, name="cleared", queue=None)
    app.every(60, name="scheduled", queue="mail")(lambda: None)
    assert [handler.kind.queue for handler in app._handlers.values()] == ["bulk", "default", "mail"]
    with in_memory(app, schedules=True) as queue:
        (run,) = queue.sync.drain(queues=["mail"], for_s=61)
        assert run.job.task == app.sync.status(run.job.id).task == "scheduled"
