"""A program that writes each setting into each plausible place of a Django project, and prints those that get lost.

A setting is lost if it has no effect, and no error at a worker's start names it. It runs in the project's folder.
With the argument `samples`, the settings outside `SAMPLES` and `OWN_NAMES` are written only into `ROTA`.
"""

import json
import os
import sys
from contextlib import chdir, contextmanager
from itertools import islice
from pathlib import Path
from unittest.mock import patch

import django
from django.test import override_settings

from rota.errors import SettingsError
from rota.settings import Settings, load
from rota.settings.fields import CHECKS, TABLE_CHECKS

PROJECT = Path.cwd()
CANDIDATES = (
    *(True, False, 5, 50, 500, 5000, 1, 0.5, "postgresql://other/db", "http://proxy.test:3128", "4.6", "10.0.0.0/8"),
    *("sha256:" + "0" * 64, "other"),
)
OWN_NAMES = {
    "atomic_enqueue": True,
    "autodiscover": False,
    "task_modules": ["json"],
    "use_test_database": False,
    "atomic_enqueues": True,
    "keep_day": 90,
    "no_such_thing": 1,
}
SAMPLES = {"keep_days", "poll_s", "prefetch", "exec_token", "limits", "dsn", "schema", "database", "databases"}
"""A setting of each type, and those that Django's own settings can also give."""


def sample(name):
    """Returns a valid value that is not the default, and the other settings that it needs."""
    check = CHECKS.get(name) or TABLE_CHECKS[name]
    for value in (*CANDIDATES, *check.allowed.replace(",", " ").split()):
        written = {"eu": value} if name in TABLE_CHECKS else value
        try:
            check(value)
            with override_settings(ROTA={name: written, **needs(name)}):
                if getattr(load(), name) != getattr(Settings(), name):
                    return written
        except ValueError, SettingsError:
            continue
    raise AssertionError(f"Add a candidate for {name}.")


def needs(name):
    return {"databases": {"eu": "postgresql://eu/db"}} if name == "database" or name.endswith("_dsns") else {}


def toml(name, value):
    if isinstance(value, dict):
        return f"{name} = {{ eu = {json.dumps(value['eu'])} }}\n"
    return f"{name} = {json.dumps(value)}\n"


@contextmanager
def in_file(name, text, *, working_folder):
    (PROJECT / name).write_text(text)
    with chdir(working_folder):
        yield
    (PROJECT / name).unlink()


def places(name, value):
    """Yields each place's name, the Django settings, a context manager, and the word that must name the setting."""
    variable, rota, nothing = f"ROTA_{name.upper()}", needs(name), patch.dict(os.environ)
    yield "ROTA", {"ROTA": {name: value, **rota}}, nothing, name
    yield "ROTA, in capitals", {"ROTA": {name.upper(): value, **rota}}, nothing, name
    yield "ROTA, with the prefix", {"ROTA": {variable: value, **rota}}, nothing, variable
    yield "ROTA, as pairs", {"ROTA": [(name, value)]}, nothing, "ROTA is ignored"
    if variable not in conf.NAMES:
        yield "a Django setting", {"ROTA": rota, variable: value}, nothing, variable
    yield "a variable", {"ROTA": rota}, patch.dict(os.environ, {variable: str(value)}), variable
    for folder in (PROJECT, PROJECT.parent):
        files = {
            "rota.toml": (toml(name, value), name),
            "pyproject.toml": ("[tool.rota]\n" + toml(name, value), "[tool.rota]"),
            ".env": (f"{variable}={value}\n", variable),
        }
        for file, (text, word) in files.items():
            yield f"{file}, from {folder}", {"ROTA": rota}, in_file(file, text, working_folder=folder), word


def outcome(name):
    """Returns the setting's value in a new app, the check's warnings, and the error of a worker's start."""
    app = project.DjangoApp()
    warnings = " ".join(warning.msg for warning in report.warnings(lambda: app))
    try:
        value = getattr(app.settings, name, None)
        ignored.log_ignored(app, runs_tasks=False)
    except SettingsError as error:
        return None, warnings, str(error)
    return value, warnings, ""


django.setup()
from rota.app import ignored  # noqa: E402
from rota.contrib.django import conf, project  # noqa: E402
from rota.contrib.django.checks import report  # noqa: E402

assert {*CHECKS, *TABLE_CHECKS} >= SAMPLES
tried = 0
sys.path.insert(0, str(PROJECT))
for name, value in {**{name: sample(name) for name in (*CHECKS, *TABLE_CHECKS)}, **OWN_NAMES}.items():
    wanted = object()
    if name not in OWN_NAMES:
        with override_settings(ROTA={name: value, **needs(name)}):
            wanted = getattr(load(), name)
    everywhere = sys.argv[1] != "samples" or name in SAMPLES or name in OWN_NAMES
    for place, django_settings, context, word in islice(places(name, value), None if everywhere else 1):
        with override_settings(**django_settings), context:
            found, warnings, log = outcome(name)
        tried += 1
        if found == wanted:
            if warnings or log:
                print(f"false warning: {name} in {place}: {warnings or log}")
        elif place in ("ROTA", "ROTA, in capitals") and name not in OWN_NAMES:
            print(f"no effect: {name} in {place}: {warnings}")
        elif name == "no_such_thing" and not log and word.lower() in warnings.lower():
            continue  # It may be the project's own.
        elif (
            place.startswith(".env")
            and (name in OWN_NAMES or name == "app")
            and f"ROTA_{name.upper()}" not in conf.NAMES
        ):
            continue  # It would have no effect there either.
        elif word.lower() not in warnings.lower() or word.lower() not in log.lower():
            print(f"lost: {name} in {place}: {warnings}")
print("tried", tried)
