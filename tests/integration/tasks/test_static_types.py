"""mypy and pyright reject wrong arguments and payloads, and know the type of a result."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.pages import ROOT
from tests.postgres_servers import unavailable

PROGRAMS = sorted(Path(__file__).parent.glob("typed_*.py"))
REJECTED = {
    (program.name, number)
    for program in PROGRAMS
    for number, line in enumerate(program.read_text().splitlines(), 1)
    if line.endswith("# rejected")
}

# Without a cache, a checker reads all of Rota and its dependencies.
pytestmark = [pytest.mark.ci, pytest.mark.timeout(900)]


def output_of(*command):
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stdout


def test_mypy_rejects_exactly_the_marked_lines():
    output = output_of(sys.executable, "-m", "mypy", "--strict", "--output=json", *PROGRAMS)
    reports = [json.loads(line) for line in output.splitlines()]
    errors = [each for each in reports if each["severity"] == "error" and Path(each["file"]).name.startswith("typed_")]
    assert {(Path(each["file"]).name, each["line"]) for each in errors} == REJECTED, output


def test_pyright_rejects_exactly_the_marked_lines():
    if shutil.which("pyright") is None:
        unavailable("pyright", "pyright is not installed: run `npm install --global pyright`")
    output = output_of("pyright", "--outputjson", "--pythonpath", sys.executable, *PROGRAMS)
    reports = json.loads(output)["generalDiagnostics"]
    assert {(Path(each["file"]).name, each["range"]["start"]["line"] + 1) for each in reports} == REJECTED, output
