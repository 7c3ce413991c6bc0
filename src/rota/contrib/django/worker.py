"""The project's rota.App, for a worker: Django is set up before the module of handlers is imported.

rota worker rota.contrib.django.worker:app
"""

import django

from rota.app import App
from rota.contrib.django import conf
from rota.io.importing import import_app


def _load() -> App:
    django.setup()
    return import_app(conf.program(), App)


app = _load()
