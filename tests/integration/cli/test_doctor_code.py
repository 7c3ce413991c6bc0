"""`rota doctor APP` finds the stored work that new code cannot run."""

import json
import re
import sys
from dataclasses import dataclass

import pytest

import rota
from rota import testing
from rota.cli.doctor_code import check_code, code_of
from rota.queue.monitor.io import stored_work
from tests.integration.programs import run, run_rota
from tests.old_schemas import VERSIONS, install_release

DJANGO_SETTINGS = """
    import os
    from psycopg.conninfo import conninfo_to_dict

    SECRET_KEY = "test"
    INSTALLED_APPS = ["rota.contrib.django", "store"]
    TASKS = {"default": {"BACKEND": "rota.contrib.django.RotaBackend"}}
    OPTIONS = conninfo_to_dict(os.environ["SHOP_DSN"])
    DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": OPTIONS["dbname"], "OPTIONS": OPTIONS}}
"""
MANAGE = "from django.core.management import execute_from_command_line\nexecute_from_command_line()"
TASK = "from django.tasks import task\n"


@dataclass
class Receipt:
    number: int


async def findings(app):
    """Returns the checks without the IDs of their examples."""
    checks = await check_code(app, code_of(app))
    return {re.sub(r" \((such as )?[-0-9a-f]{36}\)", "", f"{check.level}: {check.words}") for check in checks}


async def test_it_reads_every_page_of_jobs_values_schedules_and_follow_ups(migrated_dsn, psql, monkeypatch):
    monkeypatch.setattr(stored_work, "PAGE_ROWS", 2)
    async with rota.App(dsn=migrated_dsn) as old, rota.App(dsn=migrated_dsn) as new:

        @old.task
        def mail(to: str, receipt=None, batch: rota.BatchCounts | None = None): ...

        @old.task
        def sms(): ...

        @old.task
        async def order(steps: int):
            for number in range(steps):
                await rota.current().step(f"{number}", lambda last: Receipt(1) if last else (1, 2), number == steps - 1)
            await rota.current().wait("never")

        await mail.aenqueue("ended")
        _, reader = await order.aenqueue(5), await order.aenqueue(0)
        await testing.drain(old)
        for value in ((1,), (2,), Receipt(3)):
            await old.send(reader, "chat", value)
        for number in range(3):
            await mail.aenqueue("hunter2", Receipt(number))
            await old.schedules.set(f"daily-{number}", mail.new("hunter2", Receipt(1)), every_s=3600)
            await old.enqueue_batch([sms.new()], then=mail.new("hunter2", Receipt(1)))
        await old.enqueue("video.compile")
        psql(migrated_dsn, "UPDATE rota.open_jobs SET place = 'cloud' WHERE kind = 'video.compile'")
        assert await findings(old) == {
            "ok: checked 8 open jobs against the code",
            "ok: checked 3 stored schedules against the code",
            "ok: checked 3 follow-ups of batches against the code",
        }

        @new.task(name="mail")
        def needs_counts(to: str, batch: rota.BatchCounts, receipt=None): ...

        new.task(order.function)
        assert await findings(new) == {
            "problem: 3 open jobs of mail will not fit: the argument batch is missing",
            "problem: 3 open jobs of sms will not fit: the program has no such task",
            "problem: 3 stored schedules of mail will not fit: the argument batch is missing (such as daily-0)",
            "ok: checked 3 follow-ups of batches against the code",
        }

        monkeypatch.delitem(globals(), "Receipt")
        gone = f"the class {__name__}:Receipt is not imported"
        assert await findings(old) == {
            f"problem: 3 open jobs of mail will not fit: {gone}",
            f"problem: 2 open jobs of order will not fit: in a step result, signal or message, {gone}",
            f"problem: 3 stored schedules of mail will not fit: {gone} (such as daily-0)",
            f"problem: 3 follow-ups of batches of mail will not fit: {gone}",
        }


async def test_the_result_of_an_abandoned_step_needs_no_class(migrated_dsn, psql, monkeypatch):
    async with rota.App(dsn=migrated_dsn) as app:

        @app.task
        async def order():
            await rota.current().step("pay", lambda: Receipt(1))
            await rota.current().wait("never")

        await order.aenqueue()
        await testing.drain(app)
        monkeypatch.delitem(globals(), "Receipt")
        (problem,) = await findings(app)
        assert "Receipt is not imported" in problem
        psql(migrated_dsn, "UPDATE rota.steps SET abandoned = true WHERE name = 'pay'")
        assert await findings(app) == {"ok: checked 1 open job against the code"}


async def test_the_database_remembers_the_app_of_a_task_without_its_workers(migrated_dsn, psql):
    def register(module):
        origins = f"""'{{"app": [{{"name": "{module}"}}]}}'""" if module else "NULL"
        psql(
            migrated_dsn,
            f"""INSERT INTO rota.servers (holder, host, pid, version, role, kinds, running, passes, draining,
                                          started_at, seen_at, declared, origins)
                VALUES ('h', 'h', 1, '1', 'all', '{{}}', '{{}}', '{{}}', false, now(), now(),
                        '{{"call": {{"roles": [], "limits": {{}}}}}}', {origins});
                DELETE FROM rota.servers""",
        )

    async with rota.App(dsn=migrated_dsn) as app:
        await app.enqueue("call")
        register(None)
        assert await findings(app) == {"problem: 1 open job of call will not fit: the program has no such task"}
        for module, expected in (("sales", "sales"), ("crm", "crm"), (None, "crm")):
            register(module)
            assert f"note: skipped 1 open job of the app in {expected}" in await findings(app)


@pytest.mark.ci
def test_it_gates_a_deploy_in_a_database_that_another_program_shares(site):
    site.write("@app.task\ndef call(): ...", name="crm.py")
    site.write("@app.task\ndef mail(to): ...\n@app.task\ndef sms(): ...")
    for program in ("crm:app", "shop:app"):
        assert site.rota("worker", program, "--burst", "--alone").status == 0
    site.run("mail.enqueue('hunter2'); sms.enqueue(); app.sync.enqueue('call')")

    site.write("print('loading')\n@app.task\ndef mail(address): ...")
    done = site.rota("doctor", "shop:app", "--json")
    report = json.loads(done.out)
    assert (done.status, report["ok"], "hunter2" in done.out + done.err) == (1, False, False)
    assert [check["words"].partition(" (")[0] for check in report["checks"]] == [
        "1 open job of mail will not fit: the task has no parameter to",
        "1 open job of sms will not fit: the program has no such task",
        "skipped 1 open job of the app in crm",
    ]

    site.write("""
        @app.task(upgrade=lambda old: {"address": old["to"]})
        def mail(address): ...

        @app.task(aliases=["sms"])
        def text(): ...
    """)
    done = site.rota("doctor", "shop:app")
    assert (done.status, "checked 2 open jobs" in done.out) == (0, True), done


@pytest.mark.ci
async def test_it_runs_before_the_migration(dsn, psql):
    app = rota.App(dsn=dsn)
    try:
        assert await findings(app) == {"ok: the schema 'rota' does not exist yet, so there are none"}
        install_release(dsn, VERSIONS[-1], with_data=True)
        for kind in psql(dsn, "SELECT DISTINCT kind FROM rota.open_jobs WHERE kind NOT LIKE 'rota.%'").split():
            app.job(kind)(lambda ctx, payload: None)
        assert any("open job" in line for line in await findings(app))
    finally:
        await app.stop()


@pytest.mark.ci
def test_each_of_several_databases_is_checked(tmp_path, migrated_dsn, default_server, psql):
    psql(migrated_dsn, "SELECT rota.enqueue('sms', '{}')")
    databases = {"eu": default_server.dsn_of("absent"), "us": migrated_dsn}
    (tmp_path / "shop.py").write_text(f"import rota\napp = rota.App(settings=rota.Settings(databases={databases}))")
    done = run_rota(["doctor", "shop:app", "--json"], folder=tmp_path, environ={})
    found = [(check["database"], check["about"], check["level"]) for check in json.loads(done.out)["checks"]]
    assert (done.status, found) == (1, [("eu", "database", "problem"), ("us", "jobs", "problem")])


@pytest.mark.ci
def test_the_arguments_of_a_django_task_must_fit_its_parameters(site):
    site.write(DJANGO_SETTINGS, name="settings.py", header="")
    site.write(MANAGE, name="manage.py", header="")
    (site.folder / "store").mkdir()
    site.write("", name="store/__init__.py", header="")
    site.write("@task(takes_context=True)\ndef mail(context, to, lang): ...", name="store/tasks.py", header=TASK)
    for arguments in (["hunter2", "en"], ["hunter2"]):
        site.sql("SELECT rota.enqueue('store.tasks.mail', %s::jsonb)", json.dumps({"args": arguments}))
    argv = [sys.executable, "manage.py", "rota", "doctor", "rota.contrib.django.worker:app", "--json"]
    done = run(argv, folder=site.folder, environ={"SHOP_DSN": site.dsn, "DJANGO_SETTINGS_MODULE": "settings"})
    assert done.status == 1, done
    (check,) = json.loads(done.out)["checks"]
    assert check["words"].startswith("1 open job of store.tasks.mail will not fit: missing a required argument: 'lang'")
