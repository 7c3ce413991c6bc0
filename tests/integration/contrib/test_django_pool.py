"""Jobs do not fail because other jobs hold the connections of Django's pool."""

import pytest

pytestmark = pytest.mark.ci

SETTINGS = """
    import os
    from psycopg.conninfo import conninfo_to_dict
    parts = conninfo_to_dict(os.environ["ROTA_DSN"])
    name = parts.pop("dbname")
    DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": %s, "OPTIONS": parts | {"pool": %r}}}
    INSTALLED_APPS = ["rota.contrib.django"]
    SECRET_KEY = "test"
"""
TASKS = """
    import os, pathlib, time, django
    django.setup()
    from django.db import connection
    from rota.contrib.django import make_app
    app = make_app()

    @app.task(max_tries=1)
    def query(together):
        with connection.cursor() as cursor:
            pid, _ = cursor.execute("SELECT pg_backend_pid(), pg_sleep(0.6)").fetchone()
        pathlib.Path(f"{pid}.pid").touch()
        while len(list(pathlib.Path().glob("*.pid"))) < together:
            time.sleep(0.05)
        return pid
"""


def start(site, pool, *, together=0, database="name", flags=()):
    site.write(SETTINGS % (database, pool), name="config.py", header="")
    site.write(TASKS, header="")
    site.sql(f"""SELECT rota.enqueue('query', '{{"together": {together}}}') FROM generate_series(1, 6)""")
    site.worker(*flags, DJANGO_SETTINGS_MODULE="config")


@pytest.mark.parametrize(
    ("pool", "connections"),
    [(True, 6), ({"min_size": 2, "timeout": 0.3}, 2), ({"min_size": 1, "max_size": 2, "max_waiting": 1}, 2)],
)
def test_a_default_pool_grows_and_jobs_wait_for_one_of_a_chosen_size(site, pool, connections):
    start(site, pool, together=connections)
    assert [state for state, _ in site.outcomes()] == ["done"] * 6
    assert len(set(site.outcomes())) == connections


@pytest.mark.soak
def test_each_child_process_has_a_pool_of_its_own(site):
    start(site, True, together=2, flags=["--pool", "process", "-c", "2"])
    assert [state for state, _ in site.outcomes()] == ["done"] * 6


def test_a_pool_that_cannot_connect_fails_the_job_with_the_cause(site):
    start(site, {"timeout": 0.3}, database="'missing'")
    assert site.outcomes() == [("failed", None)] * 6
    assert all('"missing" does not exist' in error for (error,) in site.sql("SELECT last_error FROM rota.jobs"))
