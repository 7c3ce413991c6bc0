"""The completion scripts, in real shells."""

import shlex
import shutil
import subprocess

import pytest
from click.testing import CliRunner

from rota.cli.main import app
from tests.integration.programs import run_rota
from tests.integration.rota_calls import refused
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

CASES = {
    "rota jo": ["jobs"],
    "rota jobs de": ["delete"],
    "rota --env-file x jobs cancel --task add --dr": ["--dry-run"],
    "rota jobs list --state fa": ["failed"],
    "rota runner cred": ["credential", "credits"],
    "rota completion z": ["zsh"],
    "rota worker --superv": [],
}
PROGRAMS = {
    "bash": 'COMP_WORDS=({line}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); _rota; echo "${{COMPREPLY[*]}}"',
    "fish": "echo (complete -C '{line}' | string replace -r '\\t.*' '' "
    "| string match -e -- (string split ' ' -- '{line}')[-1])",
    # The completion system of zsh runs only in its line editor, so its three functions are replaced here.
    "zsh": "compset() {{ false }}; _describe() {{ print -r -- ${{(M)${{offers%%:*}}:#$PREFIX*}} }}; "
    "words=({line}); CURRENT=$#words; PREFIX=$words[-1]; _rota",
}


@pytest.mark.parametrize("shell", PROGRAMS)
def test_commands_options_and_values_are_completed(shell, tmp_path):
    if shutil.which(shell) is None:
        unavailable(shell, f"{shell} is not installed")
    script = tmp_path / "script"
    script.write_text(CliRunner().invoke(app, ["completion", shell], catch_exceptions=False).stdout)
    lines = ["compdef() { }"] if shell == "zsh" else []
    lines += [f"source {shlex.quote(str(script))}", *(PROGRAMS[shell].format(line=line) for line in CASES)]
    done = subprocess.run(
        [shutil.which(shell), "-c", "\n".join(lines)],
        cwd=tmp_path,
        env={"HOME": str(tmp_path), "LANG": "C.UTF-8"},
        capture_output=True,
        text=True,
        timeout=120,
        check=True,
    )
    assert [sorted(line.split()) for line in done.stdout.splitlines()] == list(CASES.values()), done.stderr


@pytest.mark.parametrize("args", [["--install-completion"], ["--show-completion", "zsh"]], ids=" ".join)
def test_the_usual_options_point_to_the_command(args, tmp_path):
    refused(run_rota(args, folder=tmp_path, environ={}), "rota completion --help", status=2)
