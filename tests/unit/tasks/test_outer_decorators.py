"""A decorator above Rota's stops a worker and the test queue."""

import sys
from types import ModuleType

import pytest

from rota import SettingsError
from rota.app.declarations import TaskDecorators
from rota.testing import in_memory

PROLOGUE = """
import contextlib, functools, rota
from unittest import mock
from django.db import transaction
app = rota.App(dsn='dbname=unused')
blueprint = rota.Blueprint()
app.include(blueprint)

def lock(function):
    @functools.wraps(function)
    def locked(): return function()
    return locked

def bare(function):
    def wrapper(): return function()
    return wrapper

class Lock:
    def __init__(self, function): self.function = function
    def __call__(self): return self.function()

@contextlib.contextmanager
def held(): yield

def partly(function): return functools.partial(lambda inner: inner(), function)
def method(function): return Lock(function).__call__

def mark(function):
    function.marked = True
    return function
"""


DECLARATIONS = {"cron": "cron('@daily')", "every": "every(60)", "job": "job", "task": "task"}
ABOVE = [
    "@lock",
    "@bare",
    "@Lock",
    "@held()",
    "@functools.cache",
    "@bare\n@lock",
    "@partly",
    "@method",
    "@transaction.atomic",
]


def app_of(source, monkeypatch):
    monkeypatch.setitem(sys.modules, "nightly", module := ModuleType("nightly"))
    exec(PROLOGUE + source, vars(module))
    return module.app


def test_each_way_to_declare_a_task_is_listed():
    assert {name for name in vars(TaskDecorators) if not name.startswith("_")} == {*DECLARATIONS, "chunk_task"}


@pytest.mark.parametrize("above", ABOVE)
@pytest.mark.parametrize(
    "rotas", [*(f"@app.{one}" for one in DECLARATIONS.values()), "@app.every(60)\n@app.task", "@blueprint.task"]
)
def test_a_decorator_above_rotas_is_refused(above, rotas, monkeypatch):
    app = app_of(f"{above}\n{rotas}\ndef report(): ...", monkeypatch)
    with pytest.raises(SettingsError, match=r"'report' would skip the decorator above it, on nightly\.report\."):
        app.worker()


def test_a_decorator_above_a_chunk_task_is_refused(monkeypatch):
    app = app_of("@lock\n@app.chunk_task\ndef report(items: list[int]): ...", monkeypatch)
    with pytest.raises(SettingsError, match="'report' would skip the decorator above it"):
        app.worker()


def test_the_test_queue_refuses_it_also_in_a_class(monkeypatch):
    app = app_of("class Reports:\n  @staticmethod\n  @lock\n  @app.task\n  def report(): ...", monkeypatch)
    with pytest.raises(SettingsError, match=r"nightly\.Reports\.report"), in_memory(app):
        pass


@pytest.mark.parametrize(
    "source",
    [
        "@app.cron('@daily')\n@lock\ndef report(): ...",
        "@app.cron('@daily')\n@app.task\n@bare\ndef report(): ...",
        "@mark\n@app.cron('@daily')\ndef report(): ...",
        "def report(): ...\napp.cron('@daily')(lock(report))",
        "def report(): ...\ntask = app.task(report)\nby_hand = lock(task)",
        "@app.every(60, name='a')\ndef _(): ...\n@app.every(60, name='b')\ndef _(): ...",
        "@app.every(60)\ndef report(): ...\nreport = None",
        "class Reports:\n    @app.task\n    def report(): ...",
        "class Reports:\n    @staticmethod\n    @app.job\n    def report(): ...",
        "class Reports:\n    def report(self): ...\napp.job(Reports().report)",
        "@app.task(name='by_hand')\n@app.cron('@daily')\ndef report(): ...",
        "@app.task\ndef report(): ...\nreport = report.using(priority=5)",
        "@app.task\ndef report(): ...\nreport = mock.Mock(wraps=report)",
        "@app.task\ndef report(): ...\nreport = lambda: None",
        "def factory():\n    @app.task\n    def report(): ...\nfactory()",
    ],
)
def test_other_programs_start(source, monkeypatch):
    assert app_of(source, monkeypatch)._taken()
