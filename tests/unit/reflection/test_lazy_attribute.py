"""An attribute that is created on first use has one value."""

import inspect
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property

import rota
from rota.reflection.lazy_attribute import lazy_attribute


def test_threads_that_create_it_together_get_the_same_value() -> None:
    together = threading.Barrier(2, timeout=30)

    class Owner:
        @lazy_attribute
        def value(self) -> int:
            return together.wait()

    owner = Owner()
    with ThreadPoolExecutor(2) as pool:
        first, second = pool.map(lambda _: owner.value, range(2))
    assert first == second == owner.value


def test_an_app_on_one_database_shares_the_clients_that_serve_all() -> None:
    app = rota.App(dsn="postgresql://localhost/none")
    names = [name for name, member in inspect.getmembers(rota.App) if isinstance(member, cached_property)]
    assert [name for name in names if getattr(app.on("eu"), name) is not getattr(app, name)] == [
        "jobs",
        "schedules",
        "webhooks",
    ]
