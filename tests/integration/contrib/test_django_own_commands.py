"""A Django project keeps its own management commands beside Rota's."""

import json

import pytest

pytestmark = pytest.mark.ci

ROTA = "rota.contrib.django"
PROJECT = """
    import os, sys, django, rota
    from django.conf import settings
    from django.core.management import call_command
    from psycopg.conninfo import conninfo_to_dict
    parts = conninfo_to_dict(os.environ["ROTA_DSN"])
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.pop("dbname"), "OPTIONS": parts}
    settings.configure(DATABASES={"default": database}, INSTALLED_APPS=%r)
    django.setup()
"""
COMMAND = """
    from {package}.management.commands import {name}

    class Command({name}.Command):
        def add_arguments(self, parser):
            super().add_arguments(parser)
            parser.add_argument("--note")

        def handle(self, *args, note, **options):
            print(note)
            return super().handle(*args, **options)
"""


def write_project(site, apps, **commands):
    site.write(PROJECT % (apps,), header="")
    (site.folder / "own/management/commands").mkdir(parents=True)
    (site.folder / "own/__init__.py").touch()
    for name, source in commands.items():
        site.write(source, name=f"own/management/commands/{name}.py", header="")


def test_a_projects_dumpdata_leaves_out_accounts(site):
    dumpdata = """
        from django.core.management import BaseCommand, call_command
        from django.core.management.commands import dumpdata

        class Command(BaseCommand):
            def handle(self, **options):
                call_command(dumpdata.Command(), exclude=["auth", "contenttypes"])
    """
    write_project(site, ["django.contrib.auth", "django.contrib.contenttypes", ROTA, "own"], dumpdata=dumpdata)
    site.sql("SELECT rota.enqueue('count')")
    dump = site.run("""
        from django.contrib.auth.models import User
        call_command("migrate", "auth", verbosity=0)
        User.objects.create(username="ada", password="hash")
        call_command("dumpdata")
    """)
    assert [row["model"] for row in json.loads(dump)] == ["rota.job"]


@pytest.mark.parametrize(
    ("apps", "package", "flushes_jobs"),
    [
        ([ROTA, "own"], "django.core", True),
        (["own", ROTA], "django.core", False),
        ([ROTA, "own"], ROTA, True),
        (["own", ROTA], ROTA, True),
    ],
)
def test_a_projects_commands_run_and_restore_whole_jobs(site, apps, package, flushes_jobs):
    names = ("dumpdata", "sqlflush", "flush", "loaddata")
    write_project(site, apps, **{name: COMMAND.format(package=package, name=name) for name in names})
    site.sql("SELECT rota.enqueue_after(ARRAY[(rota.enqueue('build')).id], 'publish')")
    output = site.run("""
        from rota.contrib.django.models import Job
        call_command("dumpdata", output="jobs.json", note="own dumpdata")
        call_command("sqlflush", note="own sqlflush")
        call_command("flush", interactive=False, note="own flush")
        print(Job.objects.count(), "left")
        django.db.connection.cursor().execute("TRUNCATE rota.open_jobs, rota.dependencies")
        call_command("loaddata", "jobs.json", note="own loaddata")
    """).splitlines()
    assert [line for line in output if line.startswith("own")] == [f"own {name}" for name in names]
    assert output.count('DELETE FROM "rota"."open_jobs";') == output.count("0 left") == flushes_jobs
    assert site.sql("SELECT jobs.kind FROM rota.jobs JOIN rota.dependencies ON job_id = id") == [("publish",)]
