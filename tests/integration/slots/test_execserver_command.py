"""`rota execserver` and `rota config check`, run as a person would run them."""

import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from rota.cli.main import main
from tests.integration.programs import ROTA, Done, Program, run, running, until

PATHS = {"PYTHONPATH": os.environ.get("PYTHONPATH", "")}
CONFIG = """
[server]
{server}
[waitgroups.all]
processes = 2
[services.cat]
command = ["cat"]
waitgroup = "all"
[services.hold]
command = ["sleep", "600"]
waitgroup = "all"
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    box = tmp_path / "box"
    box.mkdir()
    return box


def rota(folder: Path, *args: str, **environ: str) -> Done:
    return run([*ROTA, *args], folder=folder, environ={**PATHS, **environ})


@contextmanager
def exec_server(folder: Path, server: str = "", **environ: str) -> Iterator[tuple[Program, str]]:
    (folder / "exec.toml").write_text(CONFIG.format(server=server))
    address_file = folder / "address"
    address_file.unlink(missing_ok=True)
    args = ["execserver", "--port", "0", "--address-file", str(address_file)]
    with running([*ROTA, *args], folder=folder, environ={**PATHS, **environ}, name="execserver") as program:
        program.says("exec server at")
        until(lambda: address_file.exists() and address_file.read_text().endswith("\n"), "its address")
        yield program, address_file.read_text().strip()


def overview(address: str) -> Any:
    with urllib.request.urlopen(f"{address}/overview", timeout=30) as response:
        return json.load(response)


def check(folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, *more: str) -> Done:
    """Runs `rota config check` in this process, because starting a new one takes longer than the check."""
    monkeypatch.chdir(folder)
    monkeypatch.setattr(sys, "argv", ["rota", "config", "check", *more])
    with pytest.raises(SystemExit) as ended:
        main()
    out, err = capsys.readouterr()
    return Done(int(ended.value.code or 0), out, err)


def test_config_check_summarises_the_file_and_reports_missing_programs(
    folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder / "exec.toml").write_text(CONFIG.format(server=""))
    done = check(folder, capsys, monkeypatch)
    assert (done.status, done.err) == (0, "")
    assert "exec.toml: fine, 2 services (cat, hold), slots: all 2" in done.out
    config = {"file": "exec.toml", "services": ["cat", "hold"], "waitgroups": {"all": 2}, "missing": []}
    assert json.loads(check(folder, capsys, monkeypatch, "--json").out) == {"settings": "fine", "config": config}
    assert "no program" not in done.out
    for program in ("/no/such/tool", "./tool", "no-such-tool"):
        (folder / "exec.toml").write_text(CONFIG.format(server="").replace('["cat"]', f'["{program}"]'))
        done = check(folder, capsys, monkeypatch)
        assert done.status == 0
        assert f"exec.toml: services.cat.command: there is no program '{program}' on this machine" in done.out


def test_config_check_without_an_exec_toml_checks_only_the_settings(
    folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "exec.toml: not found" in check(folder, capsys, monkeypatch).out
    assert json.loads(check(folder, capsys, monkeypatch, "--json").out) == {"settings": "fine", "config": None}
    assert check(folder, capsys, monkeypatch, "--config", "other.toml").status == 2
    monkeypatch.setenv("ROTA_LIMITT", "3")
    bad = check(folder, capsys, monkeypatch)
    assert (bad.status, "Unknown setting ROTA_LIMITT" in bad.err) == (2, True)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("services = 7", "exec.toml: services: expected a table"),
        (CONFIG.format(server="sped = 1"), "server.sped: unknown setting"),
        (CONFIG.format(server="").replace('"all"', '"al"'), "services.cat.waitgroup: there is no waitgroup 'al'"),
        (CONFIG.format(server='listen = "0.0.0.0:8750"'), "set a token"),
        (CONFIG.format(server='scratch = "exec.toml/x"'), "server.scratch names exec.toml/x"),
        (CONFIG.format(server='tls_cert = "a"\ntls_key = "b"'), "server.tls_cert names a"),
        (CONFIG.format(server="weights = { gold = 3 }"), 'add fair_by = "tenant"'),
        ("[", "is not valid TOML"),
    ],
)
def test_a_configuration_error_is_reported_with_its_location(
    folder: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, text: str, says: str
) -> None:
    (folder / "exec.toml").write_text(text)
    done = check(folder, capsys, monkeypatch)
    assert (done.status, says in done.err) == (2, True), done.err
    assert "Traceback" not in done.err


@pytest.mark.soak
def test_an_exec_server_does_not_start_with_an_unusable_address(folder: Path) -> None:
    (folder / "exec.toml").write_text(CONFIG.format(server='listen = "0.0.0.0:0"'))
    done = rota(folder, "execserver")
    assert (done.status, "set a token" in done.err) == (2, True)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        (folder / "exec.toml").write_text(CONFIG.format(server=""))
        done = rota(folder, "execserver", "--port", str(taken.getsockname()[1]))
    assert (done.status, "cannot listen on 127.0.0.1" in done.err) == (2, True)


def test_an_unusable_scratch_folder_is_reported_at_startup(folder: Path) -> None:
    (folder / "exec.toml").write_text(CONFIG.format(server='scratch = "exec.toml/x"'))
    done = rota(folder, "execserver", "--port", "0")
    assert (done.status, "exec.toml/x cannot be used: Not a directory" in done.err) == (2, True)


@pytest.mark.soak
def test_run_times_survive_a_restart(folder: Path) -> None:
    state = folder / "state"
    for runs in (1, 2):
        with exec_server(folder, f'state = "{state}"') as (program, address):
            assert rota(folder, "exec", "cat", ROTA_EXEC_ADDRESSES=address).status == 0
            assert overview(address)["services"]["cat"]["runs"] == runs
            program.signal(signal.SIGTERM)
            assert program.status() == 0


@pytest.mark.ci
def test_a_second_signal_hands_back_running_commands_immediately(folder: Path) -> None:
    with exec_server(folder, "drain_s = 600") as (program, address):
        waiting = [*ROTA, "exec", "hold"]
        environ = {**PATHS, "ROTA_EXEC_ADDRESSES": address}
        with running(waiting, folder=folder, environ=environ, name="client") as client:
            until(lambda: overview(address)["waitgroups"]["all"].get("running") == 1, "it runs")
            program.signal(signal.SIGTERM)
            program.says("exec server drains")
            until(lambda: overview(address).get("draining"), "it drains")
            program.signal(signal.SIGTERM)
            assert program.status() == 0
            assert client.status() != 0
            assert "stopping" in client.err


@pytest.mark.ci
def test_an_exec_server_works_over_tls_with_a_token(folder: Path) -> None:
    if shutil.which("openssl") is None:
        pytest.skip("openssl makes the certificate, and is not here")
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
         "-keyout", "key.pem", "-out", "cert.pem", "-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1"],
        cwd=folder, check=True, capture_output=True,
    )  # fmt: skip
    tls = f'tls_cert = "{folder}/cert.pem"\ntls_key = "{folder}/key.pem"'
    with exec_server(folder, tls, ROTA_EXEC_TOKEN="s3cret") as (program, address):
        assert address.startswith("https://127.0.0.1:")
        secret = {"ROTA_EXEC_ADDRESSES": address, "ROTA_EXEC_CA": f"{folder}/cert.pem", "ROTA_EXEC_TOKEN": "s3cret"}
        assert rota(folder, "exec", "cat", **secret).status == 0
        wrong = rota(folder, "exec", "--wait", "1", "cat", **{**secret, "ROTA_EXEC_TOKEN": "guess"})
        assert wrong.status != 0
        context = ssl.create_default_context(cafile=f"{folder}/cert.pem")
        with urllib.request.urlopen(f"{address}/readyz", context=context, timeout=30) as response:
            assert response.status == 200
        assert "s3cret" not in program.out + program.err


def test_sighup_reloads_the_configuration_without_interrupting_commands(folder: Path) -> None:
    with exec_server(folder) as (program, address):
        hold = running(
            [*ROTA, "exec", "hold"], folder=folder, name="client", environ={**PATHS, "ROTA_EXEC_ADDRESSES": address}
        )
        with hold as client:
            until(lambda: overview(address)["waitgroups"]["all"].get("running") == 1, "it runs")
            text = CONFIG.format(server="drain_s = 0")
            less = text.replace("processes = 2", "processes = 1").replace("services.cat", "services.copy")
            (folder / "exec.toml").write_text(less)
            assert "copy" not in overview(address)["services"], "a changed file is not reloaded without SIGHUP"
            program.signal(signal.SIGHUP)
            program.says("configuration read again")
            current = overview(address)
            assert (current["waitgroups"]["all"]["processes"], current["waitgroups"]["all"]["running"]) == (1, 1)
            assert sorted(current["services"]) == ["copy", "hold"]

            (folder / "exec.toml").write_text(less.replace("[server]", "[server]\nsped = 1"))
            program.signal(signal.SIGHUP)
            assert "server.sped: unknown setting" in program.says("the one before stands")
            (folder / "exec.toml").write_text(less.replace("[server]", '[server]\nscratch = "elsewhere"'))
            program.signal(signal.SIGHUP)
            program.says("server.scratch has changed since startup: only a restart can change it")
            assert sorted(overview(address)["services"]) == ["copy", "hold"]

            (folder / "exec.toml").write_text(text.replace('["sleep"', '["no-such-tool"'))
            program.signal(signal.SIGHUP)
            program.says("configuration read again", count=2)
            assert "no-such-tool" in program.says("a program is not on this machine")
            done = rota(folder, "exec", "cat", ROTA_EXEC_ADDRESSES=address)
            assert done.status == 0, done.err
            assert client.popen.poll() is None, client.err
            program.signal(signal.SIGTERM)
            assert program.status() == 0
            assert "stopping" in client.err or client.status() != 0
