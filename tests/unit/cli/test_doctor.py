"""The output and the exit status of `rota doctor`."""

import json
from collections.abc import Callable

import click
import pytest
from rich.console import Console

from rota.cli import doctor as module
from rota.io import terminal
from rota.queue.monitor.health import Check, Level

WARNING = Check(
    "vacuum", Level.WARNING, "session 77 holds a snapshot for 7 min", "End it: SELECT pg_terminate_backend(77)"
)
FINE = Check("clock", Level.OK, "within 2 ms")

RunDoctor = Callable[..., list[str]]


@pytest.fixture
def doctor(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> RunDoctor:
    """Runs the command with these checks on a terminal of this width. Returns its lines, followed by its status."""

    async def nothing(*_: object) -> None:
        pass

    def run(*checks: Check, width: int = 80, as_json: bool = False) -> list[str]:
        async def run_checks(*_: object) -> list[Check]:
            return list(checks)

        monkeypatch.setattr(module.App, "_database", nothing)
        monkeypatch.setattr(module, "run_checks", run_checks)
        monkeypatch.setattr(terminal, "out", Console(width=width, highlight=False, markup=False, color_system=None))
        status = 0
        try:
            module.doctor(dsn="postgresql://db/shop", as_json=as_json)
        except click.exceptions.Exit as end:
            status = end.exit_code
        return [*(line.rstrip() for line in capsys.readouterr().out.splitlines()), str(status)]

    return run


def test_the_status_is_1_only_for_a_warning_or_a_problem(doctor: RunDoctor) -> None:
    assert doctor(FINE) == ["ok       clock          within 2 ms", "0"]
    assert doctor(FINE, Check("pooler", Level.NOTE, "set", "unset it"))[-1] == "0"
    assert doctor(FINE, WARNING)[-1] == "1"
    assert doctor(Check("schema", Level.PROBLEM, "lacks 0002", "Run: rota migrate up"))[-1] == "1"


@pytest.mark.parametrize("width", [60, 80, 120])
def test_long_text_wraps_with_a_hanging_indent(doctor: RunDoctor, width: int) -> None:
    long = Check("vacuum", Level.PROBLEM, "words " * 30, "advice " * 30)
    *lines, _ = doctor(long, width=width)
    assert max(map(len, lines)) <= width
    assert lines[0].startswith("problem  vacuum         words")
    assert all(line.startswith(" " * module.INDENT) for line in lines[1:])
    assert [line for line in lines if "→ advice" in line]


def test_the_checks_are_available_as_json(doctor: RunDoctor) -> None:
    *lines, status = doctor(WARNING, as_json=True)
    report = json.loads("\n".join(lines))
    assert report == {
        "ok": False,
        "checks": [{"about": "vacuum", "level": "warning", "words": WARNING.words, "advice": WARNING.advice}],
    }
    assert status == "1"
