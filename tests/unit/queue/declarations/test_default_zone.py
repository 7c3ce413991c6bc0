"""A cron expression needs `tz` where the project's time zone would change its times."""

import asyncio
import inspect
import json
import sys

import pytest

import rota
from rota.queue.declarations.cron import normalize
from rota.queue.declarations.default_zone import check_default_zone
from rota.settings import django_setting
from rota.testing import in_memory

NEW_YORK = "America/New_York"
CHANGED = [
    ("0 9 * * *", NEW_YORK),
    ("0 9 * * *", "Europe/London"),
    ("0 9 * * *", "Nowhere/Unknown"),
    ("@daily", "Asia/Tokyo"),
    ("0 */2 * * *", NEW_YORK),
    ("* * * * mon", NEW_YORK),
    ("* * 1 * *", NEW_YORK),
    ("* * * jan *", NEW_YORK),
    ("@hourly", "Asia/Kolkata"),
    ("0 * * * *", "Australia/Lord_Howe"),
    ("*/30 * * * *", "Asia/Kathmandu"),
]
UNCHANGED = [
    ("0 9 * * *", None),
    ("0 9 * * mon", "UTC"),
    ("0 9 * * *", "Africa/Abidjan"),
    ("@hourly", NEW_YORK),
    ("*/7 * ? * *", NEW_YORK),
    ("30 5 * * * *", NEW_YORK),
    ("0 */3 * * *", "Europe/Moscow"),
    ("*/15 * * * *", "Asia/Kathmandu"),
    ("0 22-1 , 2-21 * * *", "Asia/Tokyo"),
    ("5/30 * * * *", "Asia/Kolkata"),
    ("0,30 * * * *", "Asia/Kolkata"),
]


@pytest.mark.parametrize(("line", "zone"), CHANGED)
def test_other_times_are_refused(line, zone):
    with pytest.raises(rota.SettingsError, match=f"tz='{zone}' or tz='UTC'"):
        check_default_zone(normalize(line), project_zone=zone, name="report")


@pytest.mark.parametrize(("line", "zone"), UNCHANGED)
def test_the_same_times_need_no_zone(line, zone):
    assert check_default_zone(normalize(line), project_zone=zone, name="report") is None


def in_code(app, declarer, **zone):
    declarer.cron("0 9 * * *", **zone)(lambda: None)
    app.worker()


def in_blueprint(app, **zone):
    app.include(blueprint := rota.Blueprint())
    in_code(app, blueprint, **zone)


def stored(app, **zone):
    with in_memory(app):
        asyncio.run(app.schedules.set("report", "report", cron="0 9 * * *", **zone))


def stored_sync(app, **zone):
    with in_memory(app):
        app.sync.schedules.set("report", "report", cron="0 9 * * *", **zone)


CALLS = {
    "App.cron": lambda app, **zone: in_code(app, app, **zone),
    "Blueprint.cron": in_blueprint,
    "Schedules.set": stored,
    "SyncSchedules.set": stored_sync,
}


def test_each_call_with_a_zone_is_listed():
    app = rota.App()
    owners = map(type, [app, app.sync, rota.Blueprint(), app.schedules, app.sync.schedules])
    assert CALLS.keys() == {
        f"{owner.__name__}.{name}"
        for owner in owners
        for name, method in inspect.getmembers(owner, inspect.isfunction)
        if "tz" in method.__code__.co_varnames
    }


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_each_call_requires_the_zone_and_accepts_utc(call, monkeypatch):
    monkeypatch.delitem(sys.modules, "django.conf", raising=False)
    monkeypatch.delenv("DJANGO_SETTINGS_MODULE", raising=False)
    monkeypatch.setenv(django_setting.VARIABLE, json.dumps({"module": None, "values": {}, "time_zone": NEW_YORK}))
    with pytest.raises((rota.SettingsError, rota.EnqueueError), match="has no time zone"):
        call(rota.App(dsn="dbname=unused"))
    call(rota.App(dsn="dbname=unused"), tz="UTC")
