"""`rota worker` with the command line, the signals and the logging of Celery's prefork worker."""

import os
import signal
import socket

import pytest
from celery.bin.worker import worker as celery_worker

from rota.cli.main import COMMANDS
from tests.integration.celery_apps.rig import Shop, outcome
from tests.integration.programs import ROTA, running, until

pytestmark = [pytest.mark.ci, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
CODE = """
import gc, logging, re
from celery import bootsteps
from celery.utils.log import get_task_logger

logging.basicConfig()
logger = get_task_logger("shop")

class Receivers(bootsteps.Step):
    def __init__(self, parent, **options):
        signals.task_prerun.connect(self.on_prerun)

    def on_prerun(self, task_id, **_):
        note("step", task_id)

app.steps["worker"].add(Receivers)

@signals.celeryd_after_setup.connect
def after_setup(**_):
    gc.collect()
    app.amqp.queues.select_add("added")

@signals.worker_ready.connect
def add_a_handler_that_children_lack(**_):
    logging.getLogger("audit").addHandler(logging.StreamHandler())

@signals.task_revoked.connect
def note_signal(request, signum, **_):
    note(f"signal {request.id}", signum)

@app.task(name="render", bind=True)
def render(self):
    logger.info("rendering")
    return self.request.hostname

@app.task(name="locked", bind=True)
def locked(self, action, handles=None, handler="fail"):
    if handles:
        signal.signal(getattr(signal, handles), lambda *_: (note(self.request.id, handles), ACTIONS[handler](self)))
    try:
        note(f"pid {self.request.id}", os.getpid())
        ACTIONS[action](self)
    finally:
        note(self.request.id, "finally")

ACTIONS["match"] = lambda task: re.match("(a+)+$", "a" * 60 + "b")
ACTIONS["read"] = lambda task: os.read(os.pipe()[0], 1)
"""
FLAGS = (
    "--queues=celery,mail,video -X video -l INFO -n mail@%h -Ofair --without-gossip --prefetch-multiplier 1 -E -B "
    "--autoscale=3,1 --max-memory-per-child=180000"
)


@pytest.fixture(scope="module")
def shop(default_server, tmp_path_factory):
    conf = {"task_routes": {"render": {"queue": "gpu"}}, "worker_pool": "gevent", "broker_heartbeat": 5}
    with (
        default_server.database(template=default_server.template()) as dsn,
        Shop(tmp_path_factory.mktemp("shop"), dsn, CODE, **conf) as shop,
        shop.worker(*FLAGS.split(), ROTA_POLL_S="0.2") as shop.process,
    ):
        yield shop


def lines(worker, text):
    worker.says(text)
    return [line for line in worker.err.splitlines() if text in line]


def pid_of(shop, result):
    return until(lambda: shop.events(f"pid {result.id}"), "the start")[0]


def test_a_route_does_not_add_a_queue_to_the_worker(shop):
    (line,) = lines(shop.process, "Celery tasks are served")
    assert [name for name in ("mail", "added", "gpu", "video") if name in line] == ["mail", "added"]


def test_the_receivers_of_a_bootstep_stay_connected(shop):
    result = shop.s("echo", 1).delay()
    assert outcome(result) == 1
    assert result.id in shop.events("step")


def test_a_log_line_names_its_task(shop):
    result = shop.s("render").apply_async(queue="mail")
    assert f"render[{result.id}]" in lines(shop.process, "rendering")[0]
    assert outcome(result) == f"mail@{socket.gethostname()}"


def test_a_soft_limit_interrupts_code_that_holds_the_gil(shop):
    assert outcome(shop.s("locked", "match").apply_async(soft_time_limit=0.3, time_limit=10)) == "SoftTimeLimitExceeded"


def test_terminate_runs_handlers_and_finally_blocks(shop):
    cases = [
        (["match"], "SIGTERM", ["finally"], "REVOKED"),
        (["read"], "SIGINT", ["finally"], "REVOKED"),
        (["wait"], "SIGKILL", [], "REVOKED"),
        (["wait", "SIGINT"], "SIGINT", ["SIGINT", "finally"], "FAILURE"),
        (["wait", "SIGTERM", "retry"], "SIGTERM", ["SIGTERM", "finally"], "REVOKED"),
    ]
    results = [shop.s("locked", *args).delay() for args, *_ in cases]
    for result, (_, name, *_) in zip(results, cases, strict=True):
        pid_of(shop, result)
        result.revoke(terminate=True, signal=name)
    for result, (_, name, events, state) in zip(results, cases, strict=True):
        assert until(lambda one=result: shop.events(f"signal {one.id}"), "the report") == [getattr(signal, name)]
        assert shop.events(result) == [*events, "terminated"]
        assert (result.state, shop.ended(result).state) == (state, "cancelled")


def test_a_task_survives_the_sigterm_of_a_service_manager(shop):
    result = shop.s("locked", "wait").delay()
    os.kill(pid_of(shop, result), signal.SIGTERM)
    shop.release(result)
    assert shop.ended(result).state == "done"


def test_a_warning_names_celerys_worker_if_that_would_help(shop):
    helps = {
        "--optimization": False,
        "--without-gossip": False,
        "--prefetch-multiplier": True,
        "--task-events": True,
        "--autoscale": True,
        "176Mi": True,
        "broker_heartbeat": False,
        "worker_pool": True,
    }
    assert {name: "celery worker" in lines(shop.process, name)[0] for name in helps} == helps
    assert len(lines(shop.process, "not honoured")) == len(helps)


def test_every_flag_of_celerys_worker_is_known():
    ours, theirs = (
        {(name, one.is_flag) for one in command.params for name in one.opts if name.startswith("-")}
        for command in (COMMANDS["worker"].load("worker"), celery_worker)
    )
    assert theirs <= ours


@pytest.mark.soak
@pytest.mark.parametrize("fork", ["always", "false"])
def test_flags_override_prefixed_settings_and_survive_a_restart(tmp_path, migrated_dsn, fork):
    (tmp_path / "more.py").write_text("from shop import *\n" + CODE)
    code = """
app = Celery("shop")
conf = json.loads(os.environ["SHOP_CONF"]) | {"task_soft_time_limit": 600, "task_time_limit": 600}
app.config_from_object({f"CELERY_{name.upper()}": value for name, value in conf.items()}, namespace="CELERY")
"""
    flags = "-I more -P solo --soft-time-limit 0.3 --time-limit 2 -n one@%h -f %n.log --max-jobs-per-worker 1"
    with Shop(tmp_path, migrated_dsn, code, task_routes={"render": {"queue": "gpu"}}) as shop:
        command = [*ROTA, "worker", "shop:app", *flags.split()]
        with running(command, folder=tmp_path, environ=shop.environ | {"ROTA_FORK": fork}, name="worker"):
            routed = shop.s("render").delay()
            assert outcome(shop.s("locked", "stubborn").delay()) == "TimeLimitExceeded"
            assert outcome(shop.s("locked", "wait").delay()) == "SoftTimeLimitExceeded"
        assert shop.jobs(routed)[0].state == "queued"
    assert "SoftTimeLimitExceeded" in (tmp_path / "one.log").read_text()


@pytest.mark.soak
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("shop:app --uid nobody", "celery worker"), ("shop:app -P gevent -c 500", "celery worker"),
        ("shop:app -Q mail -X mail,added", "no queue"), ("shop:app --role mail -X gpu", "--role"),
        ("shop:app --time-limit soon", "--time-limit"), ("shop:app --autoscale x", "--autoscale"),
        ("shop:app -l loud", "--loglevel"), ("shop:app -n a@%z", "--hostname"), ("shop:app -f no/log", "--logfile"),
        ("native:app -E", "only for a Celery app"),
    ],
)  # fmt: skip
def test_refused_flags(shop, words, message):
    (shop.folder / "native.py").write_text("import rota\napp = rota.App()")
    done = shop.run(*ROTA, "worker", *words.split())
    assert (done.status, message in done.err, "Traceback" in done.err) == (2, True, False), done.err
