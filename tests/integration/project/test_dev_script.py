"""`./dev` in a fresh clone: unknown commands, a missing Python, and an interrupted installation."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A checkout in a folder with a space in its name, without an environment."""
    folder = tmp_path / "my clone"
    folder.mkdir()
    for name in ("dev", "pyproject.toml"):
        shutil.copy(ROOT / name, folder)
    return folder


def dev(clone: Path, *words: str, **environ: str) -> subprocess.CompletedProcess[str]:
    """Runs `./dev` from another folder, without a reachable package index."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("ROTA_", "PIP_"))}
    return subprocess.run(
        [clone / "dev", *words], cwd=clone.parent, capture_output=True, text=True, timeout=120, check=False,
        env={**kept, "PIP_INDEX_URL": "http://127.0.0.1:9", "PIP_RETRIES": "0", **environ},
    )  # fmt: skip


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


def test_pip_is_told_to_prefer_an_older_wheel_to_compiling(clone: Path) -> None:
    python = clone / ".venv/bin/python"
    python.parent.mkdir(parents=True)
    python.write_text('#!/bin/sh\necho "$@"\n[ "$3" != install ]\n')
    python.chmod(0o755)
    done = dev(clone, "check")
    assert done.returncode == 1 and " --prefer-binary " in done.stderr and "no wheel for this" in done.stderr
