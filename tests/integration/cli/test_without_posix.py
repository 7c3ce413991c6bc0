"""Without POSIX modules, as on Windows, a program can enqueue, and a service points to WSL 2."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.programs import clean_environment

pytestmark = pytest.mark.ci

PREPARE = f"import runpy; runpy.run_path({str(Path(__file__).parents[2] / 'without_posix.py')!r})\n"
MAIN = "from rota.cli.main import main; main()"
SHOP = """
import rota
app = rota.App()

@app.task
def double(n: int) -> int: ...

@app.task(timeout_s=5)
async def halve(n: int) -> int: ...

async def main():
    async with app:
        await app.enqueue("halve", {"n": 2})
        await app.enqueue_many([double.new(3)])
"""


def python(folder, code, *args, stdin="", **environ):
    argv, env = [sys.executable, "-c", PREPARE + code, *args], clean_environment(environ)
    return subprocess.run(
        argv, cwd=folder, env=env, input=stdin, capture_output=True, text=True, timeout=120, check=False
    )


@pytest.mark.parametrize("command", ["worker", "runner run"])
def test_a_service_says_in_one_line_to_use_wsl(tmp_path, command):
    done = python(tmp_path, MAIN, *command.split())
    [line] = done.stderr.splitlines()
    assert done.returncode == 2 and "WSL 2" in line


def test_a_program_and_the_command_enqueue(tmp_path, migrated_dsn, psql):
    (tmp_path / "shop.py").write_text(SHOP)
    code = "import asyncio, shop; shop.double.enqueue(1); asyncio.run(shop.main())\n" + MAIN
    done = python(
        tmp_path, code, "jobs", "add", "double", "-", "--app", "shop", stdin='{"n": 4}', ROTA_DSN=migrated_dsn
    )
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    assert psql(migrated_dsn, "SELECT count(*) FROM rota.jobs") == "4"
