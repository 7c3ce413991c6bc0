"""With `outside_transaction`, a committed job gets a signal or message at once, even inside `atomic()`."""

import pytest

pytestmark = pytest.mark.ci

SHOP = """
    import asyncio, os, django, rota
    from django.conf import settings
    from psycopg.conninfo import conninfo_to_dict
    parts = conninfo_to_dict(os.environ["ROTA_DSN"])
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.pop("dbname"), "OPTIONS": parts}
    apps = ["rota.contrib.django"]
    settings.configure(DATABASES={"default": database}, INSTALLED_APPS=apps)
    django.setup()
    from asgiref.sync import async_to_sync
    from django.db import transaction
    from rota.contrib.django import make_app
    app = make_app()

    @app.task
    async def listen():
        return [await rota.current().wait("go"), await rota.current().receive("first", "add")]
"""


def test_a_transaction_can_wait_for_the_answer_of_a_committed_job(site):
    site.write(SHOP, header="")
    site.worker()
    view = """
        job = listen.using(dedupe=rota.open_key("cart")).enqueue()
        with transaction.atomic():
            listen.enqueue()
            with rota.outside_transaction():
                app.sync.signal(job, "go", 1)
                async_to_sync(app.send)(rota.open_key("cart"), "add", "tea")
            print(app.sync.result(job, timeout_s=60))
            transaction.set_rollback(True)
    """
    assert site.run(view) == "[1, 'tea']"
    assert site.outcomes() == [("done", [1, "tea"])]
