"""A Django worker runs its jobs whatever the import of the URLconf does."""

import pytest

pytestmark = pytest.mark.ci


def start_worker(site, urls):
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
    site.worker(DJANGO_SETTINGS_MODULE="settings")


@pytest.mark.matrix
@pytest.mark.parametrize(
    "urls",
    ["raise SystemExit('STRIPE_KEY is not set')", "@app.task\ndef answer(): return 0"],
    ids=["exits", "repeats a name"],
)
def test_a_urlconf_that_fails_in_a_worker_is_skipped(site, urls):
    site.sql("SELECT rota.enqueue('answer')")
    start_worker(site, urls)
    assert site.outcomes() == [("done", 42)]
