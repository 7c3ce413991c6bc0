"""Each command imports only the libraries that it needs."""

import subprocess
import sys
from functools import cache

import pytest

from rota.cli.main import COMMANDS

HEAVY = {
    "aiohttp",
    "cryptography",
    "jinja2",
    "jwt",
    "prometheus_client",
    "sqlalchemy",
    "starlette",
    "uvicorn",
    "websockets",
}
"""Libraries for HTTP, gateways, object stores and signatures. Most programs that enqueue jobs need none of them."""
LOADED = """
import sys
{statement}
print(*sys.modules)
"""
APP = """
import rota
app = rota.App(dsn="postgresql://localhost/none")
@app.task(timeout_s=60)
def add(a: int, b: int): ...
"""
APP_MODULES_MAX = 111
"""The budget for Rota's own modules in that program. `./dev bench application import` shows what they cost."""
USE = "app.target, app._handlers, app.sync.objects, app.sync.schedules, app.sync.webhooks, add.new(1, 2)"
ROTA = """
import contextlib, io
sys.argv = ["rota", {words}]
from rota.cli.main import main
with contextlib.suppress(SystemExit), contextlib.redirect_stdout(io.StringIO()):
    main()
"""


@cache
def loaded(statement: str) -> frozenset[str]:
    """Returns the modules that a fresh interpreter has imported after running this code."""
    code = LOADED.format(statement=statement)
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60)
    return frozenset(done.stdout.split())


def rota(*words: str) -> frozenset[str]:
    return loaded(ROTA.format(words=", ".join(map(repr, words))))


def test_creating_an_app_and_declaring_a_task_import_few_modules() -> None:
    modules = loaded(APP) - loaded("import msgspec")
    packages = {name.partition(".")[0] for name in modules if not name.startswith("_")}
    assert packages - sys.stdlib_module_names == {"rota"}
    assert packages & {"asyncio", "ctypes", "socket", "ssl", "subprocess", "tomllib", "zoneinfo"} == set()
    own = sorted(name for name in modules if name.startswith("rota."))
    assert len(own) <= APP_MODULES_MAX, own


@pytest.mark.slow
def test_a_fork_finds_the_clients_of_an_app_loaded() -> None:
    modules = loaded(APP + USE) - loaded("import rota.app.before_fork")
    assert {name for name in modules if name.startswith("rota.")} == set()


@pytest.mark.slow
def test_a_fork_finds_what_is_imported_lazily_loaded_but_no_large_library() -> None:
    modules = loaded("import rota.app.before_fork")
    assert {"rota.queue.io.streams", "rota.queue.client.io.bulk", "rota.steps.io.run", "rota.queue.periodic"} <= modules
    assert modules & HEAVY == set()


def test_an_exit_hook_from_before_the_first_call_still_has_the_open_loop() -> None:
    program = """
import asyncio, atexit
async def loop(): return asyncio.get_running_loop()
atexit.register(lambda: print("closed" if first.is_closed() else "open"))
from rota.io import sync_bridge
sync_bridge.IDLE_S = 60
first = app._backend.wait_for(loop)
"""
    assert "open" in loaded(APP + program)


def test_using_an_app_imports_no_heavy_library() -> None:
    modules = loaded(APP + USE)
    assert "asyncpg" in modules
    assert modules & (HEAVY | {"rich", "structlog", "click"}) == set()
    assert modules & {"rota.runners.messages", "rota.runners.ops", "rota.worker.io.worker", "psutil"} == set()
    assert {name for name in loaded("import rota") if name.startswith("rota.")} == set()


def test_the_list_of_commands_imports_no_command() -> None:
    modules = rota("--help")
    assert "rota.cli.main" in modules
    assert modules & HEAVY == set()
    assert modules & {f"rota.cli.{entry.module}" for entry in COMMANDS.values()} == set()


@pytest.mark.ci
@pytest.mark.parametrize("words", [("jobs", "list"), ("worker",), ("schedules", "list"), ("pause",), ("migrate",)])
def test_a_command_does_not_load_what_others_need(words: tuple[str, ...]) -> None:
    modules = rota(*words, "--help")
    assert f"rota.cli.{COMMANDS[words[0]].module}" in modules
    assert modules & HEAVY == set()


@pytest.mark.parametrize("group", ["jobs", "runner"])
def test_the_help_of_a_group_imports_no_client(group: str) -> None:
    assert rota(group, "--help") & (HEAVY | {"asyncpg", "pydantic", "rota.app"}) == set()


@pytest.mark.ci
def test_a_subcommand_does_not_import_the_modules_of_its_siblings() -> None:
    modules = rota("runner", "check-argv", "--help")
    assert "rota.cli.runners.check_argv" in modules
    assert "rota.cli.runners.devices" not in modules
