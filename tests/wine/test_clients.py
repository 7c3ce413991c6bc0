"""The clients on a Windows Python, with PostgreSQL, a worker and an exec server on Linux."""

import asyncio
import json
import os
import pty
import random
import shlex
import shutil
import subprocess
import threading
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer as WebServer

from rota.cli.commands import subcommands
from rota.cli.main import COMMANDS
from rota.cli.main import app as rota_command
from rota.io.net.loopback import free_port
from tests.faults.proxy import proxy
from tests.integration import programs
from tests.integration.objects.minimal_s3 import MinimalS3
from tests.integration.programs import WAIT_S, Done, until
from tests.integration.slots.real_exec_server import real_exec_server
from tests.pages import ROOT, blocks_of
from tests.wine.windows_python import ROTA, WindowsPython, windows_path

pytestmark = pytest.mark.soak

TEXT = "Größe 日本語 🎬 %PATH% $PATH"
BINARY = b"\r\n\n\x1a\x00\xff" + random.Random(0).randbytes(1_000_000)
SHOP = """
import rota

app = rota.App()

@app.task
async def echo(text: str) -> str:
    await rota.current().emit(text)
    return text

@app.task(max_tries=1)
async def fail(text: str) -> None:
    raise ValueError(text)

@app.task
async def approve() -> str:
    await rota.current().sleep("cool-off", 86_400)
    return await rota.current().wait("approval")

@app.cron("0 3 * * *", tz="Europe/Berlin")
async def nightly() -> None: ...
"""
# The pipes of Linux that a program inherits under Wine are not those of Windows. This one gives a command real ones.
THROUGH_PIPES = """
import subprocess, sys
done = subprocess.run([sys.executable, *sys.argv[1:]], input=open("stdin", "rb").read(), stdout=subprocess.PIPE)
open("stdout", "wb").write(done.stdout)
sys.exit(done.returncode)
"""


@dataclass
class Windows:
    """A working folder and an environment on Windows."""

    wine: WindowsPython
    folder: Path
    environ: dict[str, str]
    stack: ExitStack
    _commands: subprocess.Popen | None = None

    def python(self, *args: str, stdin: str = "") -> Done:
        return self.wine.run(args, folder=self.folder, environ=self.environ, stdin=stdin)

    def script(self, code: str) -> str:
        (self.folder / "script.py").write_text(code, encoding="utf-8")
        done = self.python("script.py")
        assert done.status == 0 and "Traceback" not in done.err, done.out + done.err
        return done.out

    def piped(self, line: str, stdin: bytes) -> bytes:
        """Runs a command in a process of its own, and returns its output."""
        (self.folder / "stdin").write_bytes(stdin)
        done = self.python("-c", THROUGH_PIPES, *ROTA, *shlex.split(line))
        assert done.status == 0, done.err
        return (self.folder / "stdout").read_bytes()

    def run(self, line: str) -> Done:
        """Runs a command in the process that the commands of a test share."""
        if self._commands is None:
            argv = ["wine", self.wine.program, "-P", windows_path(Path(__file__).with_name("many_commands.py"))]
            self._commands = subprocess.Popen(
                argv,
                cwd=self.folder,
                env=self.wine.environment(self.environ),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
            self.stack.enter_context(self._commands)
            self.stack.callback(self._commands.kill)
        print(json.dumps(shlex.split(line)), file=self._commands.stdin, flush=True)
        answer = self._commands.stdout.readline()
        assert answer.startswith("["), answer + self._commands.communicate(timeout=WAIT_S)[0]
        return Done(*json.loads(answer))

    def rota(self, line: str, *, status: int = 0) -> str:
        done = self.run(line)
        assert done.status == status, f"{line}: {done.status}\n{done.out}{done.err}"
        return done.out

    def json(self, line: str, *, status: int = 0):
        return json.loads(self.rota(f"{line} --json", status=status))

    def read(self, line: str):
        """Runs a command that changes nothing in both formats, and returns its JSON."""
        assert self.rota(line)
        return self.json(line)


@pytest.fixture
def windows(wine, tmp_path):
    (tmp_path / "Jürgen's project").mkdir()
    with ExitStack() as stack:
        yield Windows(wine, tmp_path / "Jürgen's project", {}, stack)


@pytest.fixture
def database(windows, migrated_dsn):
    """The address of the database on Linux. Windows reaches it through TCP."""
    windows.environ["ROTA_DSN"] = windows.stack.enter_context(proxy(migrated_dsn)).dsn
    (windows.folder / "shop.py").write_text(SHOP)
    return migrated_dsn


@contextmanager
def linux_worker(windows, dsn, program="shop:app", **environ):
    argv = [*programs.ROTA, "worker", program]
    with programs.running(argv, folder=windows.folder, environ={"ROTA_DSN": dsn, **environ}) as worker:
        yield worker


def has(value, text=TEXT):
    return text in json.dumps(value, ensure_ascii=False)


def command_lines(command, words=()):
    if not (below := subcommands(command)):
        return [words]
    return [line for name, one in below.items() for line in command_lines(one, (*words, name))]


def test_each_command_has_its_help_or_points_to_wsl(windows):
    refused = set()
    for words in command_lines(rota_command):
        done = windows.run(" ".join([*words, "--help"]))
        if done.status == 0:
            assert done.out.startswith("Usage:")
        else:
            (line,) = done.err.splitlines()
            assert (done.status, done.out) == (2, "") and line.endswith("Run it in WSL 2."), done
            assert windows.run(" ".join(words)) == done
            refused.add(words[0] if COMMANDS[words[0]].needs_posix else " ".join(words))
    services = {"worker", "dev", "console", "execserver", "config", "gateway", "demo"}
    assert refused == services | {"runner build-image", "runner prune-images"}
    assert "complete" in windows.rota("completion bash")


def test_what_needs_posix_raises_one_line(windows):
    out = windows.script("""
import asyncio, rota, rota.testing

app = rota.App(dsn="embedded:data")

@app.task
async def render() -> None:
    async with rota.current().session("video.compile"): ...

def in_local_mode():
    with rota.testing.in_memory(app.override(compute_mode="local")) as queue:
        queue.sync.run_one(render, reraise=True)

import logging; logging.disable()
for call in (app.worker, render.enqueue, lambda: asyncio.run(rota.testing.drain(app)), in_local_mode):
    try:
        call()
    except rota.SettingsError as error:
        print(error)
""")
    assert [line.endswith("does not run on Windows. Run it in WSL 2.") for line in out.splitlines()] == [True] * 4, out


def test_jobs_are_added_inspected_and_changed(windows, database, psql):
    def state_is(job, state):
        until(lambda: psql(database, f"SELECT state FROM rota.jobs WHERE id = '{job}'") == state, f"{job} is {state}")

    def add(arguments):
        windows.rota(f"jobs add {arguments} --app shop:app")
        return psql(database, "SELECT id FROM rota.jobs ORDER BY created_at DESC LIMIT 1")

    payload = json.dumps({"text": TEXT}, ensure_ascii=False)
    port = free_port()
    with linux_worker(windows, database, ROTA_HEALTH_PORT=str(port)):
        echo, failing, waiting = add(f"echo '{payload}'"), add(f"fail '{payload}' --order-key k"), add("approve")
        assert has(windows.json(f"jobs add echo '{payload}' --wait"))
        state_is(failing, "failed")
        assert has(windows.read(f"jobs show {echo}")) and has(windows.read(f"jobs stream {echo}"))
        assert has(windows.read("errors"), "ValueError") and has(windows.read("admin jobs"))
        until(lambda: has(windows.read(f"jobs why {waiting}"), "cool-off"), "the job sleeps")
        windows.rota(f"jobs wake {waiting} cool-off")
        windows.rota(f"jobs send {waiting} notes 1")
        windows.rota(f"jobs signal {waiting} approval '{TEXT}' --text")
        state_is(waiting, "done")
        assert has(windows.json(f"jobs show {waiting}"))
        assert has(windows.read("top --once"), "echo")
        # The tests' server runs without fsync, which is a problem.
        assert "1 live" in windows.rota("doctor", status=1) and has(windows.json("doctor", status=1), "1 live")
        for probe in ("live", "ready"):
            windows.rota(f"probe {probe} http://127.0.0.1:{port}")
        blocking = add(f"fail '{payload}' --order-key other")
        state_is(blocking, "failed")
        windows.rota(f"jobs skip {blocking}")
        windows.rota("limit echo --worker-limit 2")
        assert has(windows.read("schedules list --in-code"), "nightly")
        for action in ("pause", "resume", "run"):
            windows.rota(f"schedules {action} nightly")
    assert windows.run(f"probe live http://127.0.0.1:{port}").status == 1

    windows.rota(f"""jobs correct {failing} '{{"text": "other"}}'""")
    windows.rota(f"jobs move {failing} --priority 3")
    windows.rota(f"jobs cancel {failing} --reason '{TEXT}'")
    windows.rota(f"jobs retry {failing}")
    state_is(failing, "queued")
    assert "add --yes" in windows.run("jobs delete --task fail").err
    windows.rota("jobs delete --task fail --yes")

    # PowerShell 5 writes UTF-16.
    (windows.folder / "jobs.jsonl").write_bytes(f"{payload}\r\n{payload}\r\n".encode("utf-16"))
    windows.rota("jobs add later --file jobs.jsonl")
    windows.piped("jobs add later -", f"{payload}\r\n".encode())
    assert psql(database, f"SELECT count(*) FROM rota.jobs WHERE kind = 'later' AND payload = '{payload}'") == "3"
    assert has(windows.read("jobs list --task later"), "later")
    assert has(json.loads(windows.piped(f"jobs show {echo} --json", b"")))


def test_a_command_neither_waits_for_input_nor_ignores_it(windows, database):
    out = windows.script("""
import subprocess, sys

def rota(*args, **streams):
    return subprocess.Popen([sys.executable, "-m", "rota", *args], stdout=subprocess.DEVNULL, stderr=-1, **streams)

with rota("jobs", "add", "echo", stdin=subprocess.PIPE) as silent_pipe:
    print(silent_pipe.wait(100))
with rota("jobs", "add", "echo", stdin=subprocess.PIPE) as unused_input:
    print(unused_input.communicate(b"{}")[1].decode().strip())
with rota("jobs", "delete", "--task", "echo", stdin=subprocess.DEVNULL) as no_terminal:
    print(no_terminal.communicate()[1].decode().strip())
""")
    silent_pipe, unused_input, no_terminal = out.splitlines()
    assert silent_pipe == "0" and "input" in unused_input and "add --yes" in no_terminal


def test_the_administration_commands(windows, database, psql):
    (windows.folder / "vars.env").write_bytes(b"TZ=Europe/Berlin\r\n")
    windows.environ["ROTA_WEBHOOK_ALLOW_PRIVATE"] = "true"
    windows.read("migrate status --env-file vars.env")
    windows.rota("migrate up")
    assert "GRANT" in windows.rota("migrate grants shop --for worker")
    windows.rota(f"""schedules set '{TEXT}' echo '{{"text": "a"}}' --cron '0 3 * * *' --tz Europe/Berlin""")
    assert has(windows.read("schedules list"))
    for action in ("pause", "resume", "run", "delete"):
        windows.rota(f"schedules {action} '{TEXT}'")
    assert has(windows.json(f"pause echo --note '{TEXT}'"))
    windows.rota("resume echo")
    windows.rota("jobs add echo --limit-key größe --key-concurrency 1")
    windows.rota("keys limit größe --concurrency 2")
    assert has(windows.read("keys list größe"), "größe")

    windows.piped("accounts add ada --role admin", f"{TEXT}\r\n".encode())
    windows.piped("accounts password ada", f"another {TEXT}\r\n".encode())
    windows.rota("accounts add bob --role viewer --no-password")
    for line in ("set bob --role admin", "unlock ada", "link bob --url https://console.example.com", "remove bob"):
        windows.rota(f"accounts {line}")
    windows.rota("accounts token create ada --name ci")
    assert has(windows.read("accounts token list ada"), "ci") and has(windows.read("accounts list"), "ada")
    windows.rota(f"accounts token revoke {psql(database, 'SELECT id FROM rota.console_tokens')}")
    assert has(windows.read("accounts audit"), "bob")

    target = windows.json(f"webhooks add http://127.0.0.1:{free_port()}/ --event '*' --description '{TEXT}'")["id"]
    assert has(windows.read("webhooks list")) and has(windows.read(f"webhooks show {target}"))
    windows.rota(f"webhooks emit order.paid '{json.dumps(TEXT, ensure_ascii=False)}'")
    (delivery,) = windows.read(f"webhooks deliveries {target}")["deliveries"]
    assert has(windows.read(f"webhooks delivery {delivery['id']}"), "order.paid")
    assert has(windows.json(f"webhooks test {target} --wait 0"), "id")
    windows.read(f"webhooks log {target}")
    for line in ("change {} --description x", "disable {}", "enable {}", "rotate {}", "replay {} --yes"):
        windows.rota(f"webhooks {line.format(target)}")
    windows.rota(f"webhooks remove {target} --yes")

    for line in ("code --org acme", "credential", "disable acme", "enable acme", "check-argv ffmpeg -- -version"):
        assert windows.rota(f"runner {line}")
    columns, values = "device_id, org_id, name, public_key, created_at", "'d1', 'acme', 'laptop', sha256(''), now()"
    psql(database, f"INSERT INTO rota.runner_devices ({columns}) VALUES ({values})")
    windows.rota("runner rename d1 Büro")
    assert has(windows.read("runner list"), "Büro")
    windows.rota("runner revoke d1")
    for line in ("audit --org acme", "credits --org acme"):
        windows.read(f"runner {line}")

    windows.rota(f"sanitize {urlsplit(database).path[1:]} --force")
    assert psql(database, "SELECT count(*) FROM rota.jobs") == "0"


@pytest.mark.parametrize("key", [b"q", b"\x03"], ids=["q", "Ctrl-C"])
def test_the_live_view_draws_and_ends_at_a_key(windows, database, key):
    terminal, theirs = pty.openpty()
    screen = bytearray()

    def watch():
        with suppress(OSError):
            while chunk := os.read(terminal, 4096):
                screen.extend(chunk)

    threading.Thread(target=watch, daemon=True).start()
    windows.stack.callback(os.close, terminal)
    argv = ["setsid", "--ctty", "wine", windows.wine.program, *ROTA, "top"]
    environ = windows.wine.environment(windows.environ)
    top = subprocess.Popen(argv, cwd=windows.folder, env=environ, stdin=theirs, stdout=theirs, stderr=theirs)
    windows.stack.enter_context(top)
    windows.stack.callback(top.kill)
    os.close(theirs)
    until(lambda: b"workers" in screen or top.poll() is not None, "the view is drawn")
    assert top.poll() is None, screen
    os.write(terminal, key)
    assert top.wait(WAIT_S) == 0, screen


async def test_objects_go_to_s3_and_back(windows):
    s3, site = MinimalS3(), web.Application(client_max_size=2 * len(BINARY))
    site.router.add_route("*", "/{path:.*}", s3.serve)
    (windows.folder / "in").mkdir()
    (windows.folder / "in" / "größe.bin").write_bytes(BINARY)

    def use():
        windows.rota(r"objects put 'in\größe.bin' files/")
        windows.piped("objects put - 'c:piped'", BINARY)
        assert sorted(s3.objects.items()) == [("c:piped", BINARY), ("files/größe.bin", BINARY)]
        assert has(windows.read("objects list"), "files/größe.bin")
        assert windows.json("objects get files/größe.bin")["file"] == "größe.bin"
        assert (windows.folder / "größe.bin").read_bytes() == BINARY
        assert windows.piped("objects get c:piped -", b"") == BINARY
        windows.rota("objects get c:piped", status=2)
        assert "/media/files/gr%C3%B6%C3%9Fe.bin?" in windows.rota("objects url files/größe.bin")
        windows.rota("objects sweep")
        windows.rota("objects delete files/größe.bin c:piped")
        assert s3.objects == {}

    async with WebServer(site) as server:
        windows.environ |= {
            "ROTA_OBJECTS": "s3://media",
            "ROTA_OBJECTS_ENDPOINT": f"http://127.0.0.1:{server.port}",
            "ROTA_OBJECTS_KEY_ID": "key",
            "ROTA_OBJECTS_SECRET": "secret-of-the-test",
        }
        await asyncio.to_thread(use)


SERVICES = """
[services.cat]
command = ["cat"]
[services.split]
command = ["sh", "-c", "cp in.bin copy.bin; mkdir -p parts/a; cp in.bin parts/a/größe"]
inputs = ["in.bin"]
outputs = ["copy.bin", "parts/"]
[services.crash]
command = ["sh", "-c", "kill -KILL $$"]
"""


async def test_commands_run_on_an_exec_server(windows):
    folder = windows.folder
    (folder / "in.bin").write_bytes(BINARY)

    def use():
        assert windows.piped("exec cat", BINARY) == BINARY
        windows.piped("exec cat -i in.bin -o out.bin", b"")
        for _ in range(2):
            windows.piped(
                "exec split --file-in in.bin=in.bin --file-out copy.bin=copy.bin --file-out parts/=parts", b""
            )
        assert {(folder / name).read_bytes() for name in ("out.bin", "copy.bin", "parts/a/größe")} == {BINARY}
        assert list(folder.glob(".rota-*")) == []
        assert windows.python(*ROTA, "exec", "crash").status == 128 + 9
        assert has(windows.read("slots"), "split")

    async with real_exec_server(SERVICES) as server:
        windows.environ["ROTA_EXEC_ADDRESSES"] = f"127.0.0.1:{server.port}"
        await asyncio.to_thread(use)


def test_the_example_of_the_testing_guide_passes(windows):
    for block in blocks_of(ROOT / "docs/guide/testing.md"):
        if block.program:
            (windows.folder / block.program).write_text(block.text)
    done = windows.python("-m", "pytest", "-q", "-p", "no:asyncio")
    assert done.status == 0 and "1 passed" in done.out, done.out + done.err


def test_a_program_enqueues_in_its_transactions_and_gets_results(windows, database):
    with linux_worker(windows, database):
        windows.script(f"""
import asyncio, os, asyncpg, psycopg, sqlalchemy, sqlalchemy.orm
from rota.testing import assert_enqueued_on, assert_enqueued_on_sync, assert_not_enqueued_on_sync, in_memory
from shop import app, echo, rota

DSN, TEXT = os.environ["ROTA_DSN"], {TEXT!r}
engine = sqlalchemy.create_engine(DSN.replace("postgresql:", "postgresql+psycopg:"))
for connect in (lambda: psycopg.connect(DSN), lambda: sqlalchemy.orm.Session(engine)):
    with connect() as conn:
        app.sync.enqueue("other", conn=conn)
        assert_enqueued_on_sync(conn, "other")
        conn.rollback()
        assert_not_enqueued_on_sync(conn, "other")
        job = app.sync.enqueue("echo", {{"text": TEXT}}, conn=conn)
        conn.commit()
    assert app.sync.result(job, timeout_s=100) == TEXT
engine.dispose()

async def main():
    conn = await asyncpg.connect(DSN)
    async with app:
        async with conn.transaction():
            await app.enqueue_many([echo.new(TEXT)] * 3000, conn=conn)
            await assert_enqueued_on(conn, echo, state="queued", count=3000)
        assert await app.result(await app.enqueue("echo", {{"text": TEXT}}, priority=9), timeout_s=100) == TEXT
    await conn.close()

asyncio.run(main())

tested = rota.App()

@tested.task
def query() -> int:
    with rota.current().connection() as conn:
        return conn.fetchval("SELECT 7")

@tested.task
async def async_query() -> int:
    async with rota.current().connection() as conn:
        return await conn.fetchval("SELECT 7")

with in_memory(tested, dsn=DSN) as queue:
    assert [queue.sync.run_one(task, reraise=True).result for task in (query, async_query)] == [7, 7]
""")


def test_the_django_example_migrates_tests_and_enqueues(windows, dsn, psql):
    shutil.copytree(ROOT / "examples/django_shop", windows.folder, dirs_exist_ok=True)
    address = urlsplit(windows.stack.enter_context(proxy(dsn)).dsn)
    windows.environ |= {
        "PGHOST": address.hostname,
        "PGPORT": str(address.port),
        "PGUSER": address.username,
        "PGDATABASE": address.path[1:],
        "PGSSLMODE": "disable",
        "DJANGO_SETTINGS_MODULE": "config.settings",
    }

    def manage(*args, status=0, stdin=""):
        done = windows.python("manage.py", *args, stdin=stdin)
        assert done.status == status, done.out + done.err
        return done.out + done.err

    manage("migrate")
    assert "Traceback" not in manage("check", "--deploy", "--database", "default")
    assert "Ran 1 test" in manage("test", "shop", "--noinput")
    order = "Client(headers={'host': 'localhost'}).post('/orders/', {'email': 'ann@example.com', 'quantity': 2})"
    listing = "call_command('rota', 'jobs', 'list')"
    imports = "from django.test import Client; from django.core.management import call_command"
    assert "queued" in manage("shell", "-v0", "-c", f"{imports}; {order}; {listing}")
    manage("rota", "jobs", "add", "other", "-", "--no-app", stdin=json.dumps(TEXT))
    assert psql(dsn, "SELECT count(*) FROM rota.jobs") == "3"
    (line,) = manage("rota", "worker", status=2).splitlines()
    assert line.endswith("Run it in WSL 2.")


TASKS = """
import os
from celery import Celery

url = os.environ["ROTA_DSN"].replace("postgresql:", "rota:")
app = Celery(broker=url, backend=url)

@app.task
def echo(text):
    return text
"""


def test_celery_sends_and_revokes_tasks_and_its_worker_points_to_wsl(windows, database, default_server, psql):
    (windows.folder / "tasks.py").write_text(TASKS)
    with linux_worker(windows, windows.environ["ROTA_DSN"], "tasks:app"):
        windows.script(f"""
from celery import group
from tasks import app, echo

assert (echo.s({TEXT!r}) | echo.s()).delay().get(timeout=100) == {TEXT!r}
assert group(echo.s(n) for n in range(3)).delay().get(timeout=100) == [0, 1, 2]
assert app.control.ping()
for options in ({{}}, {{"terminate": True, "signal": "SIGKILL"}}):
    echo.apply_async([1], countdown=3600).revoke(**options)
echo.apply_async([2], queue="elsewhere")
""")
    assert psql(database, "SELECT count(*) FROM rota.jobs WHERE state = 'cancelled'") == "2"

    done = windows.python("-m", "celery", "-A", "tasks", "worker", "--pool", "solo")
    assert done.status != 0 and done.err.strip().endswith("does not run on Windows. Run it in WSL 2."), done.err
    assert "WSL 2" in windows.run("jobs add tasks.echo --app tasks:app").err

    with default_server.database(template=default_server.template()) as other, proxy(other) as network:
        urls = [dsn.replace("postgresql:", "rota:") for dsn in (windows.environ["ROTA_DSN"], network.dsn)]
        windows.rota(f"transfer {shlex.join(urls)}")
        assert psql(other, "SELECT kind FROM rota.jobs") == "tasks.echo"
