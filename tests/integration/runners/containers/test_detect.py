"""The search for a runtime, and the live probe's verdict on real containers that lack one protection."""

import json
import os
import shutil
import subprocess
from dataclasses import replace

import pytest

from rota.runners.workspaces import oci
from rota.runners.workspaces.io import cgroups
from rota.runners.workspaces.io.detect import container_limits, detect_runtime
from rota.runners.workspaces.io.probe import check_runtime
from rota.runners.workspaces.io.supervisor import PROGRAM
from rota.runners.workspaces.runtime import ContainerLimits, Unusable
from rota.settings import Settings
from tests.integration.runners.containers.runtimes import LIMITS, WITHOUT_CGROUPS, runtime_named, settings_for
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

DIGEST = "sha256:" + "0" * 64


def install(folder, name, script):
    (folder / name).write_text(f"#!/bin/sh\n{script}\n")
    (folder / name).chmod(0o755)


async def test_without_an_image_or_with_none_no_program_is_started(tmp_path, monkeypatch):
    for name in ("podman", "docker", "bwrap"):
        install(tmp_path, name, f": >{tmp_path}/started")
    monkeypatch.setenv("PATH", str(tmp_path))
    without_image = await detect_runtime(Settings(runner_state=str(tmp_path)), scratch=tmp_path)
    turned_off = await detect_runtime(Settings(runner_container="none", runner_image=DIGEST), scratch=tmp_path)
    assert without_image.runtime is None and "rota runner build-image" in without_image.missing
    assert turned_off.runtime is None and "runner_container" in turned_off.missing
    assert not (tmp_path / "started").exists()


async def test_each_runtime_that_fails_is_explained(tmp_path, monkeypatch):
    install(tmp_path, "docker", "echo '" + json.dumps({"ServerErrors": ["Is the daemon running?"]}) + "'; exit 1")
    install(tmp_path, "bwrap", "")
    monkeypatch.setenv("PATH", str(tmp_path))
    detected = await detect_runtime(Settings(runner_image=DIGEST, runner_state=str(tmp_path)), scratch=tmp_path)
    assert detected.runtime is None
    assert "podman: It is not installed. Install version 4.6 or later." in detected.missing
    assert "docker: The client is installed, but no engine answers. Is the daemon running?" in detected.missing
    assert "bubblewrap: The image is not unpacked" in detected.missing


async def test_podman_must_be_new_enough_and_have_the_image(tmp_path):
    old = await detect_runtime(settings_for("podman", runner_podman_min="99"), scratch=tmp_path)
    assert old.runtime is None and "older than 99" in old.missing and "ROTA_RUNNER_PODMAN_MIN=" in old.missing
    other = await detect_runtime(settings_for("podman", runner_image=DIGEST), scratch=tmp_path)
    assert other.runtime is None and f"does not have the image {DIGEST}" in other.missing


async def test_auto_takes_the_first_runtime_that_passes_and_leaves_no_folder(tmp_path, monkeypatch):
    settings = settings_for("bubblewrap", runner_container="auto")
    install(tmp_path, "podman", "echo broken >&2; exit 125")
    install(tmp_path, "docker", """echo '{"host": {}}'""")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    runtime = (await detect_runtime(settings, scratch=tmp_path / "scratch")).runtime
    assert (runtime.name, runtime.image.digest) == ("bubblewrap", settings.runner_image)
    assert list((tmp_path / "scratch").iterdir()) == []


async def test_bubblewrap_passes_the_probe_without_cgroups(tmp_path, monkeypatch):
    monkeypatch.setattr(cgroups, "find_parents", dict)
    detected = await detect_runtime(settings_for("bubblewrap"), scratch=tmp_path)
    assert detected.runtime == await runtime_named(WITHOUT_CGROUPS, tmp_path)


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("dropped", "added", "violations"),
    [
        (
            ("--read-only", "--cap-drop", "--pids-limit", "--cpus"),
            [],
            "the root file system is writable; it has capabilities; the pid limit does not apply; "
            "the CPU limit does not apply",
        ),
        (
            ("--user", "--memory", "--memory-swap"),
            ["--user=0", "--tmpfs=/run", "--memory=1g"],
            "it can write to .*/run.*it runs as root; the memory limit does not apply",
        ),
        (("--network",), ["--network=host"], "it reaches a listener on the host"),
    ],
)
async def test_the_probe_finds_a_missing_protection(dropped, added, violations, tmp_path, monkeypatch):
    runtime, strict = await runtime_named("podman", tmp_path), oci.run_arguments

    def weakened(*arguments, **keywords):
        run, *rest = strict(*arguments, **keywords)
        return [run, *added, *(option for option in rest if option.partition("=")[0] not in dropped)]

    monkeypatch.setattr(oci, "run_arguments", weakened)
    monkeypatch.setattr("rota.runners.workspaces.probe.ALLOCATE", "$memory = 'x'; $memory x= 128 << 20")
    with pytest.raises(Unusable, match=violations):
        await check_runtime(runtime, scratch=tmp_path)


async def test_an_image_without_the_interpreter_is_reported(tmp_path):
    runtime = await runtime_named("bubblewrap", tmp_path)
    (tmp_path / "empty").mkdir()
    with pytest.raises(Unusable, match=r"No such file.*The image needs /usr/bin/perl"):
        await check_runtime(replace(runtime, image=replace(runtime.image, root=tmp_path / "empty")), scratch=tmp_path)


def test_dockers_client_accepts_the_command_lines(tmp_path):
    if not shutil.which("docker"):
        unavailable("docker", "Docker's client is not installed")
    info = {"ServerVersion": "28.0.1", "CgroupVersion": "2", "SecurityOptions": ["name=selinux"]}
    engine = oci.engine_of("docker", json.dumps(info), oci.Host(user=(1000, 1000)))
    run = oci.run_arguments(engine, name="rota-1", image=DIGEST, folder=str(tmp_path), limits=LIMITS, program=PROGRAM)
    for arguments in (run, oci.remove_arguments(engine, ["rota-1"]), oci.list_arguments()):
        # The client parses its options before it connects, and nothing listens on this socket.
        command = ["docker", f"--config={tmp_path}", f"--host=unix://{tmp_path}/s", *arguments]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert f"unix://{tmp_path}/s" in done.stderr


def test_the_limits_follow_the_settings_within_the_machine():
    settings = Settings(runner_pids=100, runner_memory_mib=256, runner_cpus=0.5)
    assert container_limits(settings) == ContainerLimits(100, 256 << 20, 0.5)
    assert container_limits(Settings(runner_cpus=4096)).cpus == container_limits(Settings()).cpus <= os.cpu_count()
    assert container_limits(Settings(runner_slots=4)).memory_bytes * 4 <= container_limits(Settings()).memory_bytes


def test_a_cpu_limit_above_the_quota_of_the_runners_own_cgroup_is_accepted():
    parents = cgroups.find_parents()
    if "cpu" not in parents:
        unavailable("cgroup1", "no cgroup v1 is writable")
    own = parents["cpu"] / f"rota-test-{os.getpid()}"
    try:
        cgroups.create({"cpu": own}, ContainerLimits(pids=64, memory_bytes=1 << 28, cpus=1.5))
        cgroups.create({"cpu": own / "container"}, ContainerLimits(pids=64, memory_bytes=1 << 28, cpus=2))
        assert [(group / "cpu.cfs_quota_us").read_text() for group in (own, own / "container")] == ["150000\n", "-1\n"]
    finally:
        cgroups.remove([own / "container", own])
