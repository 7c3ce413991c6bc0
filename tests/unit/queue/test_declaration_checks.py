"""Invalid options are refused where they are declared, and a handler written like a Celery task gets a warning."""

import functools
import inspect
from datetime import timedelta

import pytest

import rota


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


def work(ctx): ...


class NoRandom:
    def wait_s(self, tries): ...


class Async:
    async def wait_s(self, tries, *, random): ...


class Static:
    @staticmethod
    def wait_s(tries, *, random):
        return 1


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"retry": rota.Exponential}, "retry=Exponential, which is a class; give an instance: retry=Exponential()"),
        ({"retry": rota.Fixed}, "retry=Fixed()"),
        ({"retry": NoRandom()}, "write wait_s(self, tries, *, random)"),
        ({"retry": Async()}, "wait_s is async"),
        ({"retry": 3}, "max_tries=4"),
        ({"retry": rota.Fixed(timedelta(seconds=-3))}, "give seconds"),
        ({"retry": rota.Exponential(jitter=True)}, "jitter from 0 to 1"),
        ({"rate": rota.Rate}, "give rota.Rate(count"),
        ({"rate": "10/m"}, "rate='10/m'"),
        ({"rate": rota.Rate(1, per_s="1")}, "per '1' seconds"),
        ({"limit": "4"}, "limit='4'"),
        ({"fleet_limit": 0}, "fleet_limit=0"),
        ({"tenant_limit": 1.5}, "tenant_limit=1.5"),
        ({"fair": "no"}, "fair='no'"),
        ({"limit": "cpu", "urgent_priority": "high"}, "urgent_priority='high'"),
        ({"lease_s": "30s"}, "lease_s='30s'"),
        ({"lease_s": 10, "heartbeat_s": 6}, "heartbeat_s=6"),
        ({"max_tries": 0}, "max_tries=0"),
        ({"isolation": "fork"}, "isolation='fork'"),
        ({"exec": 5}, "exec=5"),
        ({"exec": [work]}, "names of services"),
        ({"ends_alone": "false"}, "ends_alone='false'"),
        ({"step_threads": 0}, "step_threads=0"),
        ({"payload": {"user_id": int}}, "payload type that cannot be read"),
        ({"keep_s": -1}, "keep_s=-1"),
        ({"keep_failed_s": float("nan")}, "keep_failed_s=nan"),
        ({"queue": ["a"]}, "the queue ['a']"),
    ],
)
def test_an_invalid_option_is_refused_by_the_decorator(app, options, message):
    for decorator in (app.job, functools.partial(app.every, hours=1), functools.partial(app.cron, "@daily")):
        with pytest.raises(rota.SettingsError, match="Task 'work' has") as refused:
            decorator(**options)(work)
        assert message in str(refused.value)
    assert (app._handlers, app._passes) == ({}, {})


@pytest.mark.parametrize("options", [{"priority": "high"}, {"priority": 2**31}, {"first_after_s": "5"}])
def test_an_invalid_option_of_a_pass_is_refused(app, options):
    with pytest.raises(rota.SettingsError, match=f"The schedule 'work' has {next(iter(options))}="):
        app.every(hours=1, **options)(work)


def test_a_class_with_a_static_method_is_a_retry_policy(app):
    app.job(retry=Static)(work)
    assert app._handlers["work"].kind.retry is Static


def test_a_method_may_have_a_payload_type(app):
    class Mailer:
        def send(self, ctx, payload): ...

    app.job(payload=set[int])(Mailer().send)
    assert app._handlers["send"].decode("[1]") == {1}


@pytest.mark.parametrize(
    ("kind", "options", "message"),
    [
        (["work"], {}, "task of this app"),
        ("work", {"dedupe": rota.open_key(7)}, "must be a string, not int"),
        ("work", {"dedupe": rota.debounce_key("k", wait_s=None)}, "wait_s=None"),
        ("work", {"dedupe": rota.debounce_key("k", wait_s=-1)}, "wait_s=-1"),
        ("work", {"dedupe": rota.throttle_key("k", window_s=None)}, "needs window_s"),
    ],
)
def test_an_invalid_argument_of_an_enqueue_is_refused(app, kind, options, message):
    with pytest.raises(rota.EnqueueError, match=message):
        app.new(kind, **options)


def by_field(user_id): ...


def test_a_handler_that_expects_its_payload_elsewhere_gets_a_warning(app):
    with pytest.warns(UserWarning, match="Write `def") as caught:
        line = inspect.currentframe().f_lineno
        app.job(by_field)
        app.job("named")(by_field)
        app.every(hours=1, name="hourly")(by_field)
    assert [(each.filename, each.lineno - line) for each in caught] == [(__file__, 1), (__file__, 2), (__file__, 3)]
    assert "in `user_id`" in str(caught[0].message)
