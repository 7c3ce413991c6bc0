"""`./dev` in a fresh clone: unknown commands, a missing Python, an interrupted installation, and the pins."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.ci

ROOT = Path(__file__).parents[3]


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A checkout in a folder with a space in its name, without an environment."""
    folder = tmp_path / "my clone"
    folder.mkdir()
    for name in ("dev", "pyproject.toml", "constraints.txt"):
        shutil.copy(ROOT / name, folder)
    return folder


def dev(clone: Path, *words: str, **environ: str) -> subprocess.CompletedProcess[str]:
    """Runs `./dev` from another folder, without a reachable package index."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("ROTA_", "PIP_"))}
    return subprocess.run(
        [clone / "dev", *words],
        cwd=clone.parent,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
        env={**kept, "PIP_INDEX_URL": "http://127.0.0.1:9", "PIP_RETRIES": "0", **environ},
    )


def test_no_command_prints_the_usage_and_an_unknown_one_is_an_error(clone: Path) -> None:
    plain, asked, wrong = dev(clone), dev(clone, "help"), dev(clone, "tset")
    assert (plain.returncode, plain.stdout) == (0, asked.stdout) and "test [ARGS…]" in plain.stdout
    assert (wrong.returncode, wrong.stdout) == (2, "")
    assert wrong.stderr.startswith("./dev: there is no command 'tset'\n")
    assert not (clone / ".venv").exists()


def test_an_unusable_python_in_the_variable_is_an_error(clone: Path) -> None:
    for named in ("/bin/false", "/nowhere/python"):
        done = dev(clone, "check", ROTA_DEV_PYTHON=named)
        assert done.returncode == 1 and "or name it in ROTA_DEV_PYTHON" in done.stderr
    assert not (clone / ".venv").exists()


@pytest.mark.soak
def test_an_environment_without_pip_is_created_again(clone: Path) -> None:
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", clone / ".venv"], check=True)
    done = dev(clone, "check", ROTA_DEV_PYTHON=sys.executable)
    assert done.returncode == 1 and done.stderr.startswith("Making an environment in .venv …\n")
    assert "It needs a package index it can reach." in done.stderr
    subprocess.run([clone / ".venv/bin/python", "-m", "pip", "--version"], check=True, capture_output=True)


def replace_python(clone: Path, *, refuses: str) -> None:
    """Creates an environment whose Python prints its arguments, and fails if they match a shell pattern."""
    python = clone / ".venv/bin/python"
    python.parent.mkdir(parents=True)
    python.write_text(f'#!/bin/sh\necho "$@"\ncase "$*" in {refuses}) exit 1 ;; esac\n')
    python.chmod(0o755)


def installs(done: subprocess.CompletedProcess[str]) -> list[str]:
    return [line for line in done.stderr.splitlines() if line.startswith("-m pip install")]


def test_without_wheels_for_the_pins_pip_is_told_to_prefer_an_older_wheel_to_compiling(clone: Path) -> None:
    replace_python(clone, refuses="*install*")
    done = dev(clone, "sim")
    pinned, unpinned = installs(done)
    assert "--only-binary :all: --constraint constraints.txt" in pinned
    assert "--prefer-binary" in unpinned and "--constraint" not in unpinned
    assert done.returncode == 1 and "Trying untested versions" in done.stderr and "no wheel for this" in done.stderr


def test_changed_pins_are_installed_once_unless_the_environment_is_unlocked(clone: Path) -> None:
    replace_python(clone, refuses="nothing")
    assert [len(installs(dev(clone, "sim"))) for _ in range(2)] == [1, 0]
    (clone / "constraints.txt").write_text("rich==14.0.0\n")
    assert [len(installs(dev(clone, "sim"))) for _ in range(2)] == [1, 0]
    (unlocked,) = installs(dev(clone, "sim", ROTA_DEV_UNLOCKED="1"))
    assert "--constraint" not in unlocked
