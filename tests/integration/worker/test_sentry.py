"""With nothing but `sentry_sdk.init`, each job has its own scope, and each one that fails for good is one event."""

import itertools
import signal
from random import Random

import pytest
import sentry_sdk

from tests.claims import AS_WORKER
from tests.integration.collectors import sentry_server
from tests.integration.programs import ROTA, running, until

pytestmark = pytest.mark.ci

PROGRAM = """
import asyncio, logging, os, sys, threading
import rota, sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

app = rota.App()

class Mail(logging.Handler):
    def emit(self, record):
        with open("mail", "a") as file:
            file.write(f"{record.job_id} {'ConnectionError: down' in self.format(record)}\\n")

def init(**options):
    logging.root.addHandler(Mail(logging.ERROR))
    sentry_sdk.init(auto_enabling_integrations=False, **options)

def begin(user):
    if user:
        sentry_sdk.set_user({"id": user})
    sentry_sdk.add_breadcrumb(category="shop", message=str(rota.current().id))

def end(how):
    try:
        raise ConnectionError("down")
    except ConnectionError as error:
        match how:
            case "raise": raise
            case "recover" if rota.current().job.tries == 1: raise rota.Retry(0) from error
            case "retry": raise rota.Retry(0) from error
            case "fail": raise rota.Fail("no stock") from error
            case "implicit": raise rota.Retry(0)
            case "deliberate": raise rota.Fail("no stock") from None
            case "fail_on": raise PermissionError from error
            case "return": return rota.Fail("no stock")
            case "cancel": raise rota.Cancelled("not needed") from error
            case "result": return object()
            case "crash": os._exit(9)
            case "captured":
                sentry_sdk.capture_exception()
                raise rota.Fail("no stock") from error

OPTIONS = {"max_tries": 2, "retry": rota.Fixed(0), "fail_on": PermissionError}

@app.task(**OPTIONS)
async def coroutine(how: str, user: str):
    begin(user)
    await asyncio.sleep(0.01)
    return end(how)

@app.task(**OPTIONS)
def thread(how: str, user: str):
    begin(user)
    return end(how)

@app.task(isolation="process", limit=1, **OPTIONS)
def child(how: str, user: str):
    begin(user)
    return end(how)
"""
LOGGING = "init(integrations=[LoggingIntegration(event_level=logging.ERROR)])\n"
SETUPS = {
    "plain": "init()",
    "lifespan": "@app.lifespan\ndef start():\n    init()\n    yield",
    "logging and middleware": LOGGING + "@app.middleware\ndef own(ctx):\n    with sentry_sdk.isolation_scope(): yield",
}
CHAINS = {
    "succeed": None, "recover": None, "cancel": None,
    "raise": ["ConnectionError"], "retry": ["ConnectionError", "Retry"], "fail": ["ConnectionError", "Fail"],
    "fail_on": ["ConnectionError", "PermissionError"], "return": ["Fail"], "captured": ["ConnectionError"],
    "implicit": ["ConnectionError", "Retry"], "deliberate": ["Fail"],
}  # fmt: skip
MAILS = {"raise": 2, "retry": 1, "implicit": 1, "fail": 1, "fail_on": 1, "captured": 1}


@pytest.fixture
def work(tmp_path, migrated_dsn, psql):
    """Runs a worker until all jobs have ended, and returns the events."""

    def work(setup):
        (tmp_path / "shop.py").write_text(PROGRAM + setup)
        with sentry_server() as (dsn, events):
            environ = {"ROTA_DSN": migrated_dsn, "SENTRY_DSN": dsn, "no_proxy": "127.0.0.1", "PYTHONWARNINGS": "ignore"}
            with running([*ROTA, "worker", "--alone", "shop:app"], folder=tmp_path, environ=environ) as worker:
                until(lambda: psql(migrated_dsn, "SELECT count(*) FROM rota.open_jobs") == "0", "the jobs end")
                worker.signal(signal.SIGTERM)
                assert worker.status() == 0, worker.err
        return events

    return work


@pytest.fixture
def enqueue(migrated_dsn, psql):
    call = """SELECT id FROM rota.enqueue('{}', '{{"how": "{}", "user": "{}"}}')"""
    return lambda kind, how, user="": psql(migrated_dsn, call.format(kind, how, user))


def chain(event):
    return [value["type"] for value in event["exception"]["values"]]


@pytest.mark.parametrize("setup", SETUPS)
def test_each_failed_job_is_one_event_with_its_cause_and_its_own_scope(work, enqueue, setup, tmp_path):
    random, expected, mails = Random(setup), {}, []
    cases = list(itertools.product(("coroutine", "thread", "child"), CHAINS))
    logs_tries = "logging" in setup or sentry_sdk.VERSION.startswith("2.")
    for kind, how in random.sample(cases, len(cases)):
        user = random.choice(["", f"user {random.random()}"])
        job = enqueue(kind, how, user)
        mails += [f"{job} True"] * MAILS.get(how, 0)
        if CHAINS[how]:
            expected[job] = [(kind, CHAINS[how], user, [job])] * (2 if how == "raise" and logs_tries else 1)
    found = {}
    for event in work(SETUPS[setup]):
        crumbs = [crumb["message"] for crumb in event["breadcrumbs"]["values"] if crumb["category"] == "shop"]
        facts = event["tags"]["kind"], chain(event), event.get("user", {}).get("id", ""), crumbs
        found.setdefault(event["tags"]["job_id"], []).append(facts)
    assert found == expected
    assert sorted((tmp_path / "mail").read_text().splitlines()) == sorted(mails)


def test_a_log_handler_gets_the_cause_of_the_last_retry_without_sentry(work, enqueue, tmp_path):
    mails = [f"{enqueue(kind, 'retry')} True" for kind in ("coroutine", "thread", "child")]
    assert work("logging.root.addHandler(Mail(logging.ERROR))") == []
    assert sorted((tmp_path / "mail").read_text().splitlines()) == sorted(mails)


def test_a_job_that_fails_without_an_exception_of_its_own_is_reported(work, enqueue, migrated_dsn, psql):
    expected = [(enqueue("child", "crash"), "ChildDied"), (lost := enqueue("thread", "succeed"), "LeaseExpired")]
    for kind in ("thread", "child"):
        expected.append((enqueue(kind, "result"), "InvalidResult"))
        expected.append((psql(migrated_dsn, f"SELECT id FROM rota.enqueue('{kind}', '{{}}')"), "InvalidPayload"))
    psql(
        migrated_dsn,
        "UPDATE rota.open_jobs SET state = 'leased', leased_by = 'gone:1:aa', lease_epoch = 1, once_epoch = 1, "
        "tries = 1, max_tries = 1, started_at = now(), heartbeat_at = now(), lease_until = now() "
        f"WHERE id = '{lost}' AND {AS_WORKER}",
    )
    events = work("init(integrations=[LoggingIntegration(event_level=None)])")
    assert sorted((event["tags"]["job_id"], chain(event)[-1]) for event in events) == sorted(expected)
    assert len({tuple(event["fingerprint"]) for event in events}) == len(expected)


def test_a_child_without_a_client_is_reported_once_by_its_worker(work, enqueue):
    expected = {enqueue("child", "fail_on"): "PermissionError", enqueue("child", "fail"): "Fail"}
    in_worker = "threading.current_thread() is not threading.main_thread()"
    events = work(f"@app.lifespan\ndef start():\n    if {in_worker}: {LOGGING}    yield")
    assert sorted((event["tags"]["job_id"], chain(event)[-1]) for event in events) == sorted(expected.items())


@pytest.mark.soak
def test_filters_for_logged_tries_also_apply_to_failed_jobs(work, enqueue):
    kept, _, _ = (enqueue("thread", how) for how in ("retry", "fail", "fail_on"))
    events = work("init(before_send=lambda event, hint: event if hint['log_record'].tries == 2 else None)")
    assert [event["tags"]["job_id"] for event in events] == [kept]
