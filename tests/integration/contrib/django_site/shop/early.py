"""A Django app that uses Rota at start, before any test database exists. Its event loop and pool stay open."""

import asyncio

from django.apps import AppConfig

from rota.contrib.django import make_app

app = make_app()
runner = asyncio.Runner()


class EarlyConfig(AppConfig):
    """Connects in `ready`."""

    name = "shop.early"

    def ready(self) -> None:
        """Opens the pools of both synchronous and asynchronous callers."""
        app.sync.pauses()
        runner.run(app.pauses())
