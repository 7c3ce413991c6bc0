"""Real workers under each logging setup of an application, with a coroutine, a thread and a child process."""

import json
import signal
import sys
import textwrap
from collections import Counter

import pytest

from tests.integration.programs import ROTA, WARNINGS, running, until

pytestmark = pytest.mark.ci

ISOLATIONS = ("coroutine", "thread", "process")
PROGRAM = """
import asyncio, json, logging, logging.config, os, signal, sys
import structlog
import rota
from rota import JobLogFilter

app = rota.App()
log = logging.getLogger("shop.orders")

{setup}

def work(ctx):
    kind = ctx.job.kind
{body}

@app.job(max_tries=1)
async def coroutine(ctx):
    work(ctx)

@app.job(max_tries=1)
def thread(ctx):
    work(ctx)

@app.job(max_tries=1, isolation="process")
def process(ctx):
    work(ctx)

async def main():
    async with app:
        worker = app.worker()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.stop)
        await worker.run()

if __name__ == "__main__":
    asyncio.run(main())
"""
EMBEDDED = (sys.executable, "shop.py")
ALONE = (*ROTA, "worker", "shop:app", "--alone")
SUPERVISED = (*ROTA, "worker", "shop:app")
LOG_AND_FAIL = """
log.info("own line of %s", kind)
log.debug("detail of %s", kind)
ctx.log.info("ctx line", of=kind)
raise ValueError("no frame at postgresql://app:" + "hunter" + "2@db/shop")
"""


class Shop:
    """Runs one job of each isolation in an application, and captures the worker's output."""

    def __init__(self, folder, dsn, psql):
        self.folder, self._dsn, self._psql = folder, dsn, psql

    def run(self, body, *, setup="", argv=ALONE, **environ):
        body = textwrap.indent(textwrap.dedent(body), "    ")
        (self.folder / "shop.py").write_text(PROGRAM.format(setup=textwrap.dedent(setup), body=body))
        self.ids = {kind: self._psql(self._dsn, f"SELECT id FROM rota.enqueue('{kind}')") for kind in ISOLATIONS}
        with running(argv, folder=self.folder, environ={"ROTA_DSN": self._dsn, **environ}) as worker:

            def ended():
                assert worker.popen.poll() is None, worker.err
                return self._psql(self._dsn, "SELECT count(*) FROM rota.open_jobs") == "0"

            until(ended, "the jobs have ended")
            worker.signal(signal.SIGTERM)
            assert worker.status() == 0, worker.err
        self.out, self.err = worker.out, worker.err
        self.states = Counter(self._psql(self._dsn, "SELECT state FROM rota.jobs").split())

    def events(self, event):
        """Returns the JSON lines of an event on standard error, which must hold nothing but JSON."""
        return [line for line in map(json.loads, self.err.splitlines()) if line["event"] == event]

    def once_for_each_job(self, event):
        lines = self.events(event)
        assert sorted((line["kind"], line["job_id"]) for line in lines) == sorted(self.ids.items()), self.err
        return lines


@pytest.fixture
def shop(tmp_path, migrated_dsn, psql):
    return Shop(tmp_path, migrated_dsn, psql)


def test_without_a_setup_every_line_is_json_with_the_jobs_id(shop):
    body = """
        log.info("order %d", 7, extra={"total": 12})
        logging.info("on the root logger")
        structlog.get_logger().info("from structlog", size=3)
        structlog.get_logger().debug("hidden")
        log.debug("hidden")
    """
    shop.run(textwrap.dedent(body) + LOG_AND_FAIL, argv=SUPERVISED)
    for line in shop.once_for_each_job("order 7"):
        assert (line["logger_name"], line["level"], line["total"], line["epoch"]) == ("shop.orders", "info", 12, 1)
    shop.once_for_each_job("on the root logger")
    assert [line["size"] for line in shop.once_for_each_job("from structlog")] == [3, 3, 3]
    for line in shop.once_for_each_job("try failed"):
        assert (line["logger_name"], line["level"], line["tries"], line["max_tries"]) == ("rota.worker", "error", 1, 1)
        assert line["exception"].endswith("ValueError: no frame at postgresql://app:…@db/shop")
    assert shop.events("hidden") == []
    assert "hunter2" not in shop.err + shop.out


@pytest.mark.matrix
@pytest.mark.parametrize(("level", "shown"), [("debug", ["debug", "info", "warning"]), ("warning", ["warning"])])
def test_the_programs_loggers_follow_the_configured_level(shop, level, shown):
    shop.run("log.debug('line'); log.info('line'); log.warning('line')", ROTA_LOG_LEVEL=level)
    for kind in ISOLATIONS:
        assert [line["level"] for line in shop.events("line") if line["kind"] == kind] == shown


@pytest.mark.matrix
@pytest.mark.parametrize("asked_for", [False, True])
def test_libraries_are_quiet_below_warning_unless_the_program_sets_their_level(shop, asked_for):
    body = """
        import httpx
        transport = httpx.MockTransport(lambda request: httpx.Response(200))
        httpx.Client(transport=transport).get("http://127.0.0.1/hooks/s3cret")
        library = logging.getLogger("library")
        library.handlers = [logging.NullHandler()]
        library.handle(library.makeRecord("library", logging.WARNING, httpx.__file__, 1, "retrying", (), None))
    """
    shop.run(body, setup="logging.getLogger('httpx').setLevel('INFO')" if asked_for else "", ROTA_LOG_LEVEL="debug")
    assert shop.err.count("s3cret") == (3 if asked_for else 0)
    shop.once_for_each_job("retrying")


@pytest.mark.matrix
@pytest.mark.parametrize("later", [False, True])
def test_an_invalid_log_call_is_reported_and_the_job_continues(shop, later):
    body = """
        try:
            raise OSError("postgresql://app:" + "hunter" + "2@db")
        except OSError as error:
            log.error("failed:", error)
            ctx.log.error("failed too:", error)
        ctx.log.info("%d items", 3, event="signup", level=2)
    """
    if later:
        setup = "if __name__ == '__main__': logging.basicConfig(level='INFO')"
        # Python warns when it formats a traceback through a script that runpy has run, as in multiprocessing.
        warnings = f"{WARNINGS},ignore:Module globals is missing a __spec__.loader"
        shop.run(body, setup=setup, argv=EMBEDDED, PYTHONWARNINGS=warnings)
    else:
        shop.run(body)
        assert "hunter2" not in shop.err
    assert shop.states == {"done": 3}
    assert shop.err.count("Message: 'failed:'") == shop.err.count("Message: 'failed too:'") == 3
    assert shop.err.count("3 items") == 3


FORMAT = "OWN %(levelname)s %(name)s %(job_id)s %(message)s"
CONFIG = {
    "version": 1,
    "formatters": {"own": {"format": FORMAT}},
    "filters": {"job": {"()": "rota.JobLogFilter"}},
    "handlers": {"own": {"class": "logging.StreamHandler", "formatter": "own", "filters": ["job"]}},
    "root": {"handlers": ["own"], "level": "INFO"},
    "loggers": {"shop": {}},
}
BASIC = f"""
handler = logging.StreamHandler()
handler.addFilter(JobLogFilter())
logging.basicConfig(level="INFO", format={FORMAT!r}, handlers=[handler])
"""
DICT = f"logging.config.dictConfig({CONFIG})"
DJANGO = f"""
import django, django.conf
django.conf.settings.configure(LOGGING={CONFIG | {"disable_existing_loggers": False}})
django.setup()
"""


def in_main(setup):
    return "if __name__ == '__main__':\n" + textwrap.indent(setup, "    ")


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("setup", "body", "argv"),
    [
        pytest.param(BASIC, "", SUPERVISED, id="basicConfig at import"),
        pytest.param(DJANGO, "", ALONE, id="Django's LOGGING"),
        pytest.param("", BASIC, ALONE, id="basicConfig in the handler"),
        pytest.param("", DICT, ALONE, id="dictConfig in the handler, which disables existing loggers"),
        pytest.param(DICT, "", EMBEDDED, id="embedded, dictConfig at import"),
        pytest.param(in_main(BASIC), "", EMBEDDED, id="embedded, basicConfig in main"),
        pytest.param("logging.basicConfig()\n" + in_main(DICT), "", EMBEDDED, id="embedded, replaced in main"),
    ],
)
def test_the_programs_handlers_get_each_line_once(shop, setup, body, argv):
    shop.run(body + LOG_AND_FAIL, setup=setup, argv=argv)
    for kind, job_id in shop.ids.items():
        assert shop.err.count(f"own line of {kind}") == shop.err.count(f"of='{kind}'") == 1, shop.err
        assert f"OWN INFO shop.orders {job_id} own line of {kind}\n" in shop.err
        assert f"OWN INFO rota.job {job_id} ctx line" in shop.err
        assert f"OWN ERROR rota.worker {job_id} try failed" in shop.err
    assert shop.err.count("try failed") == shop.err.count("Traceback") == shop.err.count(", in work\n") == 3
    assert "detail of" not in shop.err
    assert "hunter2" not in shop.err


def test_a_logger_with_its_own_handler_is_not_written_again(shop):
    shop.run(LOG_AND_FAIL, setup="logging.getLogger('shop').addHandler(logging.StreamHandler(sys.stdout))")
    assert sorted(shop.out.splitlines()) == sorted(f"own line of {kind}" for kind in ISOLATIONS)
    assert "own line" not in shop.err
    shop.once_for_each_job("try failed")


def test_a_handler_that_both_worker_and_child_add_later_writes_each_line_once(shop):
    add = "log.handlers or log.addHandler(logging.StreamHandler(sys.stdout))\n"
    shop.run(add + LOG_AND_FAIL, setup=in_main(add + BASIC), argv=EMBEDDED)
    assert sorted(shop.out.splitlines()) == sorted(f"own line of {kind}" for kind in ISOLATIONS)
    assert shop.err.count("own line") == 3
    assert "child.py" not in shop.err


@pytest.mark.matrix
@pytest.mark.parametrize("debug", [False, True])
def test_djangos_default_handlers_neither_hide_nor_repeat_its_errors(shop, debug):
    setup = f"import django, django.conf; django.conf.settings.configure(DEBUG={debug}, SECRET_KEY='k'); django.setup()"
    shop.run("logging.getLogger('django.dispatch').error('a receiver failed')", setup=setup)
    assert shop.err.count("a receiver failed") == 3


SENTRY = """
import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

class Buffered(sentry_sdk.Transport):
    events = []

    def capture_envelope(self, envelope):
        self.events.extend(filter(None, [envelope.get_event()]))

    def flush(self, timeout, callback=None):
        while self.events:
            with open("sentry.jsonl", "a") as file:
                file.write(json.dumps(self.events.pop()) + "\\n")

sentry_sdk.init(
    "http://key@127.0.0.1/1", transport=Buffered, integrations=[LoggingIntegration(event_level=logging.ERROR)],
    auto_enabling_integrations=False,
)
"""
STRUCTLOG_PRINTS = """
structlog.configure(processors=[
    structlog.contextvars.merge_contextvars, structlog.processors.format_exc_info,
    lambda logger, method, event: {**event, "own": True}, structlog.processors.JSONRenderer(),
], logger_factory=structlog.WriteLoggerFactory())
"""
STRUCTLOG_TO_LOGGING = "structlog.configure(logger_factory=structlog.stdlib.LoggerFactory())\n"


@pytest.mark.parametrize(
    ("setup", "argv"),
    [
        pytest.param(SENTRY, ALONE, id="alone"),
        pytest.param(SENTRY + STRUCTLOG_PRINTS, ALONE, id="structlog prints"),
        pytest.param(SENTRY + STRUCTLOG_TO_LOGGING + BASIC, ALONE, id="structlog uses logging"),
        pytest.param(in_main(SENTRY), EMBEDDED, id="embedded, Sentry in main"),
        pytest.param(SENTRY + in_main(BASIC), EMBEDDED, id="embedded, handlers in main"),
    ],
)
def test_sentry_gets_each_failure_once_with_its_exception(shop, setup, argv):
    shop.run("log.error('own error'); raise ValueError('no frame') from KeyError('k')", setup=setup, argv=argv)
    events = [json.loads(line) for line in (shop.folder / "sentry.jsonl").read_text().splitlines()]
    assert Counter(event["logger"] for event in events) == {"shop.orders": 3, "rota.worker": 3}
    failures = {event["extra"]["job_id"]: event["exception"]["values"] for event in events if "exception" in event}
    assert set(failures) == set(shop.ids.values())
    for cause, error in failures.values():
        assert (cause["type"], error["type"], error["value"]) == ("KeyError", "ValueError", "no frame")
        assert "raise ValueError" in error["stacktrace"]["frames"][-1]["context_line"]
        assert "ClaimedJob" not in json.dumps(error), "the raw payload is in the frames above the handler"
    assert (shop.out + shop.err).count("try failed") == 3


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("setup", "body"),
    [
        pytest.param(STRUCTLOG_TO_LOGGING, "", id="at import"),
        pytest.param(STRUCTLOG_TO_LOGGING + BASIC, "", id="with basicConfig"),
        pytest.param("", STRUCTLOG_TO_LOGGING, id="in the handler"),
    ],
)
def test_structlog_over_logging_writes_one_line(shop, setup, body):
    shop.run(body + "structlog.get_logger('shop').warning('hello'); ctx.log.info('ctx line')", setup=setup)
    assert shop.states == {"done": 3}
    assert shop.err.count("hello") == shop.err.count("ctx line") == 3


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("setup", "argv"),
    [
        pytest.param(STRUCTLOG_PRINTS, ALONE, id="at import"),
        pytest.param(in_main(STRUCTLOG_PRINTS), EMBEDDED, id="embedded, in main"),
    ],
)
def test_the_programs_structlog_gets_each_line_once(shop, setup, argv):
    shop.run("structlog.get_logger().info('hello')" + LOG_AND_FAIL, setup=setup, argv=argv)
    lines = [json.loads(line) for line in shop.out.splitlines()]
    assert all(line["own"] for line in lines)
    for event in ("hello", "ctx line", "try failed"):
        assert sorted(line["job_id"] for line in lines if line["event"] == event) == sorted(shop.ids.values())
        assert event not in shop.err
    assert all(", in work\n" in line["exception"] for line in lines if line["event"] == "try failed")
    assert "hunter2" not in shop.out
