"""The systemd units are valid and sandboxed, and agree with the program."""

import json
import re
import shlex
import shutil
import sys
from collections import defaultdict
from pathlib import Path

import pytest
from celery import Celery

from rota.contrib.celery.settings import worker_settings
from tests.integration.programs import run, run_rota
from tests.pages import ROOT
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

FOLDER = ROOT / "deploy/systemd"
EXPOSURE_MAX = {
    "migrate": 20,
    "console": 20,
    "gateway": 20,
    "execserver": 20,
    "worker@": 35,
    "queue@": 35,
    "runner": 35,
}
"""The highest exposure of each unit, from 0 to 100. A unit without a sandbox has more than 90."""
INSTALLED = "/opt/rota/bin/rota"


def values_of(name):
    """Returns the values of each key of a unit. A key may be repeated."""
    values = defaultdict(list)
    for key, value in re.findall(r"^(\w+)=(.*)", (FOLDER / f"rota-{name}.service").read_text(), flags=re.MULTILINE):
        values[key].append(value)
    return values


def analyze(folder, *args):
    if not shutil.which("systemd-analyze"):
        unavailable("systemd", "systemd-analyze is not installed")
    return run(["systemd-analyze", *args], folder=folder)


@pytest.fixture
def units(tmp_path):
    """Copies of the units that name this environment's `rota`, because `verify` checks that it exists."""
    for unit in FOLDER.glob("*.service"):
        text = unit.read_text().replace(INSTALLED, str(Path(sys.executable).with_name("rota")))
        (tmp_path / unit.name).write_text(text)
    return tmp_path


def test_every_unit_is_checked_and_has_its_user():
    assert {unit.name for unit in FOLDER.glob("*.service")} == {f"rota-{name}.service" for name in EXPOSURE_MAX}
    users = re.findall(r"^u (\S+)", (FOLDER / "sysusers.conf").read_text(), flags=re.MULTILINE)
    assert {values_of(name)["User"][0] for name in EXPOSURE_MAX} == set(users)


def test_systemd_accepts_the_units(units):
    # Without --recursive-errors, a misspelt key is only a warning.
    done = analyze(units, "verify", "--recursive-errors=no", *units.glob("*.service"))
    assert done.status == 0, done.err
    assert "rota-" not in done.err


@pytest.mark.parametrize("name", EXPOSURE_MAX)
def test_a_unit_is_sandboxed(units, name):
    unit = units / f"rota-{name}.service"
    done = analyze(units, "security", "--offline=true", f"--threshold={EXPOSURE_MAX[name]}", "--json=short", unit)
    assert done.status == 0, done.out + done.err
    passed = {check["name"] for check in json.loads(done.out) if check["set"]}
    assert passed >= {"User=/DynamicUser=", "NoNewPrivileges=", "ProtectSystem=", "ProtectHome=", "PrivateTmp="}


@pytest.mark.parametrize("name", EXPOSURE_MAX)
def test_rota_knows_the_options_and_variables_of_a_unit(name, tmp_path):
    values = values_of(name)
    for command in values["ExecStart"] + values["ExecReload"]:
        program, *args = shlex.split(command.replace("$WORKER_OPTIONS", ""))
        if program == INSTALLED:
            done = run_rota([*args, "--help"], folder=tmp_path, environ={})
            assert done.status == 0, done.err
    variables = dict(word.split("=") for line in values["Environment"] for word in line.split() if "ROTA_" in word)
    done = run_rota(["config", "check"], folder=tmp_path, environ=variables)
    assert done.status == 0, done.err


@pytest.mark.parametrize("name", ["worker@", "runner"])
def test_a_unit_that_runs_ffmpeg_allows_bubblewrap(name):
    """Rota would fall back to a weaker sandbox, so these options would break it unnoticed."""
    values = values_of(name)
    assert not values.keys() & {"ProtectHostname", "ProtectKernelLogs", "ProtectKernelTunables", "RestrictSUIDSGID"}
    assert {"@mount", "seccomp"} <= set(" ".join(values["SystemCallFilter"]).split())


def test_the_units_can_share_a_machine():
    ports = re.findall(r"ROTA_HEALTH_PORT=(\d+)", "".join(unit.read_text() for unit in FOLDER.glob("*.service")))
    fixed = [port for port in ports if port != "0"]
    assert len(set(fixed)) == len(fixed) and len(ports) == len(EXPOSURE_MAX) - 1


def test_the_unit_of_a_queue_is_that_of_a_role_with_another_selection():
    queue, role = values_of("queue@"), values_of("worker@")
    assert {key for key in [*queue, *role] if queue[key] != role[key]} == {
        "Description",
        "EnvironmentFile",
        "ExecStart",
    }
    assert "--queue %i" in queue["ExecStart"][0]


def test_a_worker_has_time_to_drain():
    values = values_of("worker@")
    assert values["KillMode"] == ["mixed"]
    assert int(values["TimeoutStopSec"][0]) > worker_settings(Celery(set_as_current=False))["stop_grace_s"] + 20
