"""A Django worker does not start without the tasks and signal receivers that its URLconf imports."""

import pytest

pytestmark = pytest.mark.ci


def run_worker(site, urls):
    settings = "INSTALLED_APPS = ['rota.contrib.django']\nROOT_URLCONF = 'urls'\nSECRET_KEY = 'test'"
    site.write(settings, name="settings.py", header="")
    site.write(urls, name="urls.py", header="from shop import app\n")
    site.write(
        """
        from rota.contrib.django import make_app
        app = make_app()

        @app.task(timeout_s=100)
        def answer():
            return 42
        """,
        header="",
    )
    return site.rota("worker", "shop:app", "--burst", DJANGO_SETTINGS_MODULE="settings")


@pytest.mark.matrix
@pytest.mark.parametrize(
    "urls",
    ["raise SystemExit('STRIPE_KEY is not set')", "@app.task\ndef answer(): return 0"],
    ids=["exits", "repeats a name"],
)
def test_a_urlconf_that_fails_stops_the_worker(site, urls):
    site.sql("SELECT rota.enqueue('answer')")
    done = run_worker(site, urls)
    assert done.status == 2 and "urls cannot be imported" in done.err
    assert site.sql("SELECT state FROM rota.jobs") == [("queued",)]
