"""Sets up Django and then imports the project's app, for `rota worker rota.contrib.django.worker:app`."""

import django

from rota.app import App
from rota.contrib.django import conf
from rota.io.importing import import_app


def _load() -> App:
    django.setup()
    return import_app(conf.program(), App)


app = _load()
