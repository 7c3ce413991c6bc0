"""The same three pages in Django and in Flask, for gunicorn. Both check in every request that no event loop runs."""

import asyncio

import flask
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from shop import plain_jobs
from shop.jobs import app
from shop.models import Video

import rota


def serve(queue: rota.App, page: str, argument: str) -> str:
    """Enqueues a job, waits for one, or gives up waiting by gevent's own timeout."""
    assert asyncio._get_running_loop() is None
    if page == "enqueue":
        return str(queue.sync.enqueue("echo", {"n": argument}).id)
    if page == "give-up":
        import gevent

        with gevent.Timeout(0.05, False):
            queue.sync.result(argument)
        return "gave up"
    queue.sync.pause(tenant=argument)  # shows the test that this request has begun
    return str(queue.sync.result(argument, timeout_s=200)["n"])


def django_page(request, page: str, argument: str) -> HttpResponse:
    """Serves a page, with an ORM query before and after the call to Rota."""
    Video.objects.count()
    answer = serve(app, page, argument)
    Video.objects.count()
    return HttpResponse(answer)


urlpatterns = [path("<page>/<argument>", django_page)]
settings.ROOT_URLCONF = __name__
settings.ALLOWED_HOSTS = ["127.0.0.1"]
django_site = get_wsgi_application()

flask_site = flask.Flask(__name__)
flask_site.get("/<page>/<argument>", endpoint="page")(lambda page, argument: serve(plain_jobs.app, page, argument))

# With --preload this runs in gunicorn's master, before the fork.
app.sync.pauses()
