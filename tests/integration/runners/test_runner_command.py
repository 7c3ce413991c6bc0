"""The commands `rota runner pair` and `rota runner run`, with a real ffmpeg, against a scripted gateway."""

import asyncio
import hashlib
import json
import os
import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from rota.cli.main import app
from rota.errors import MediaError, RotaError
from rota.runners.agent.io import main
from rota.runners.media.io.tools import find_tools
from tests.integration.object_servers import small_disk
from tests.integration.programs import ROTA, nothing_runs, running
from tests.integration.runners.stand_in_gateway import Connection, StandIn, stand_in
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

JOB = "0197c0de-0000-7000-8000-000000000001"
PATHS = {"PYTHONPATH": os.environ.get("PYTHONPATH", "")}


def environ(folder: Path, gateway: StandIn, **more: str) -> dict[str, str]:
    base = {"ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{gateway.port}", "ROTA_RUNNER_STATE": str(folder / "state")}
    return PATHS | base | {"ROTA_RUNNER_NAME": "mac-7", "ROTA_RUNNER_FLOOR_MIB": "0"} | more


async def rota(folder: Path, gateway: StandIn, *arguments: str) -> Result:
    """Runs a command in a thread, so that the gateway on this event loop can respond to it."""
    return await asyncio.to_thread(CliRunner().invoke, app, list(arguments), env=environ(folder, gateway))


def error_of(result: Result) -> str:
    """Returns the error message that the user would see."""
    assert isinstance(result.exception, RotaError), result
    return str(result.exception)


async def paired(folder: Path, gateway: StandIn) -> None:
    gateway.codes["ABCD-EFGH-JKMN"] = "org-1"
    done = await rota(folder, gateway, "runner", "pair", "ABCD-EFGH-JKMN")
    assert done.exit_code == 0, done


async def welcomed(gateway: StandIn) -> Connection:
    connection = await gateway.connected()
    await connection.welcome()
    await connection.expect("ready")
    return connection


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    made = tmp_path / "box"
    made.mkdir()
    return made


@pytest.fixture
def video(tmp_path: Path) -> bytes:
    """A two-second test video."""
    try:
        tools = find_tools()
    except MediaError as error:
        unavailable("ffmpeg", str(error))
    path = tmp_path / "film.mp4"
    source = ["-f", "lavfi", "-i", "testsrc=size=64x48:rate=10:duration=2", "-pix_fmt", "yuv420p"]
    subprocess.run([tools.ffmpeg, "-v", "error", *source, path], check=True, stdin=subprocess.DEVNULL)
    return path.read_bytes()


async def test_pairing_stores_a_key_and_prints_the_next_step(folder: Path) -> None:
    async with stand_in() as gateway:
        gateway.codes |= {"ABCD-EFGH-JKMN": "org-1", "ABCD-EFGH-JKMP": "org-2"}
        done = await rota(folder, gateway, "runner", "pair", " ABCD-EFGH-JKMN ")
        key = folder / "state" / "device.json"
        assert f"paired as mac-7 (device device-1) of org-1; its key is in {key}" in done.output
        assert "rota runner run" in done.output
        assert key.stat().st_mode & 0o777 == 0o600
        assert "--again" in error_of(await rota(folder, gateway, "runner", "pair", "ABCD-EFGH-JKMP"))
        repaired = await rota(folder, gateway, "runner", "pair", "ABCD-EFGH-JKMP", "--again", "--json")
        assert (repaired.exit_code, len(gateway.devices)) == (0, 2)
        printed = json.loads(repaired.stdout)
        assert (printed["device_id"], printed["org_id"], printed["name"], printed["file"]) == (
            "device-2",
            "org-2",
            "mac-7",
            str(key),
        )
        used = error_of(await rota(folder, gateway, "runner", "pair", "ABCD-EFGH-JKMP", "--again"))
        assert "Ask for a new one" in used
        assert "ABCD-EFGH" not in used


async def test_missing_configuration_is_reported_with_the_next_step(folder: Path) -> None:
    async with stand_in() as gateway:
        assert "rota runner pair CODE" in error_of(await rota(folder, gateway, "runner", "run"))
        assert "ROTA_RUNNER_CREDENTIAL" in error_of(await rota(folder, gateway, "runner", "run", "--pool"))
        plain = ["runner", "pair", "CODE", "--gateway", "ws://runner.example"]
        assert "TLS is required" in error_of(await rota(folder, gateway, *plain))


@pytest.mark.soak
async def test_a_session_with_real_media_from_stage_to_publish_and_sigterm(folder: Path, video: bytes) -> None:
    async with stand_in() as gateway:
        await paired(folder, gateway)
        gateway.objects["in"] = video
        store = f"http://127.0.0.1:{gateway.port}/objects"
        with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway)) as program:
            connection = await welcomed(gateway)
            capabilities = connection.hello["payload"]["capabilities"]
            assert set(capabilities["jobTypes"]) == {"video.compile", "video.analyze.extract"}
            assert (capabilities["container"], capabilities["slots"], capabilities["runtimeImageDigest"]) == (
                "none",
                1,
                None,
            )
            assert capabilities["ffmpegVersion"][0].isdigit() or capabilities["ffmpegVersion"].startswith(("n", "N"))
            assert (await connection.assign(JOB))["type"] == "accept"
            args: dict[str, Any] = {"url": f"{store}/in?signature=canary", "path": "in.mp4", "maxBytes": 10_000_000}
            staged = await connection.op(JOB, "stage", args)
            assert staged["result"] == {"bytes": len(video), "sha256": hashlib.sha256(video).hexdigest()}
            probe = ["-v", "error", "-show_entries", "format=duration", "-of", "csv=p=0", "in.mp4"]
            probed = await connection.op(JOB, "ffprobe", {"argv": probe, "timeoutSec": 60})
            assert probed["result"]["stdout"].strip() == "2.000000"
            cut = ["-i", "in.mp4", "-t", "1", "-c", "copy", "out.mp4"]
            made = await connection.op(JOB, "ffmpeg", {"argv": cut, "timeoutSec": 60})
            assert made["result"]["exitCode"] == 0, made
            evil = await connection.op(JOB, "ffmpeg", {"argv": ["-i", "/etc/passwd", "x.mp4"], "timeoutSec": 60})
            assert evil["error"]["code"] == "argv_not_allowed"
            args = {"path": "out.mp4", "putUrl": f"{store}/out?signature=canary", "maxBytes": 10_000_000}
            published = await connection.op(JOB, "publish", args | {"contentType": "video/mp4"})
            assert published["result"]["sha256"] == hashlib.sha256(gateway.objects["out"]).hexdigest()
            program.signal(signal.SIGTERM)
            await connection.expect("drain")
            await connection.expect("bye")
            assert await asyncio.to_thread(program.status) == 0
            output = program.out + program.err + (folder / "state" / "log" / "runner.log").read_text()
        assert not list((folder / "state" / "scratch").iterdir())
        assert "FIXTURE.job.token" not in output
        assert "canary" not in output
        nothing_runs(folder)


@pytest.mark.soak
async def test_a_new_runner_deletes_the_files_of_a_killed_one_and_resumes_nothing(folder: Path) -> None:
    """This uses real processes, and the second runner connects as a member of the pool."""
    async with stand_in() as gateway:
        await paired(folder, gateway)
        scratch = folder / "state" / "scratch"
        with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway), name="a") as first:
            connection = await welcomed(gateway)
            await connection.assign(JOB)
            await connection.op(JOB, "stat", {"path": "a"})
            (dead,) = scratch.iterdir()
            first.signal(signal.SIGKILL)
            await connection.ended()
        assert dead.is_dir()
        more = {"ROTA_RUNNER_CREDENTIAL": "rpool_canary"}
        pool = [*ROTA, "runner", "run", "--pool"]
        with running(pool, folder=folder, environ=environ(folder, gateway, **more), name="b") as live:
            connection = await welcomed(gateway)
            assert connection.hello["payload"]["auth"]["workerName"] == "mac-7"
            assert "running" not in connection.hello["payload"]
            (alive,) = scratch.iterdir()
            assert alive != dead
            live.signal(signal.SIGTERM)
            assert await asyncio.to_thread(live.status) == 0
            assert "rpool_canary" not in live.out + live.err
        assert not list(scratch.iterdir())


@pytest.mark.soak
async def test_a_second_runner_with_the_same_state_folder_does_not_start(folder: Path) -> None:
    """The two would disconnect each other forever."""
    async with stand_in() as gateway:
        await paired(folder, gateway)
        with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway)) as program:
            connection = await welcomed(gateway)
            refused = error_of(await rota(folder, gateway, "runner", "run"))
            assert "used by another runner" in refused and "ROTA_RUNNER_SLOTS" in refused
            program.signal(signal.SIGKILL)
            await connection.ended()
            await asyncio.to_thread(program.status)
        with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway)) as program:
            await welcomed(gateway)
            program.signal(signal.SIGTERM)
            assert await asyncio.to_thread(program.status) == 0
        nothing_runs(folder)


async def test_a_runner_starts_on_a_full_disk_and_reports_it(folder: Path) -> None:
    """The disk has no free inodes, so even the scratch folder cannot be created."""
    more = {"ROTA_RUNNER_SCRATCH": str(folder / "disk")}
    with small_disk(folder / "disk", "nr_inodes=1"):
        async with stand_in() as gateway:
            await paired(folder, gateway)
            with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway, **more)) as program:
                connection = await welcomed(gateway)
                assert connection.hello["payload"]["capabilities"]["jobTypes"] == []
                program.signal(signal.SIGTERM)
                assert await asyncio.to_thread(program.status) == 0
                assert program.err.count("cannot be used: No space left") == 1, "a warning is logged exactly once"


@pytest.mark.soak
async def test_a_notice_is_logged_once(folder: Path) -> None:
    async with stand_in() as gateway:
        await paired(folder, gateway)
        with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway)) as program:
            connection = await welcomed(gateway)
            await connection.send("bye", {"reason": "moving house"})
            await connection.socket.close()
            await welcomed(gateway)
            program.signal(signal.SIGTERM)
            assert await asyncio.to_thread(program.status) == 0
            assert program.err.count("moving house") == 1


@pytest.mark.soak
async def test_sigterm_lets_a_session_finish_within_the_grace_period(folder: Path) -> None:
    async with stand_in() as gateway:
        await paired(folder, gateway)
        variables = environ(folder, gateway, ROTA_RUNNER_STOP_GRACE_S="1h")
        with running([*ROTA, "runner", "run"], folder=folder, environ=variables) as program:
            connection = await welcomed(gateway)
            await connection.assign(JOB)
            program.signal(signal.SIGTERM)
            await connection.expect("drain")
            assert (await connection.op(JOB, "stat", {"path": "a"}))["ok"]
            assert (await connection.op(JOB, "close", {}))["ok"]
            await connection.expect("bye")
            assert await asyncio.to_thread(program.status) == 0


@pytest.mark.soak
async def test_sigterm_stops_a_session_after_the_grace_period(folder: Path) -> None:
    async with stand_in() as gateway:
        await paired(folder, gateway)
        variables = environ(folder, gateway, ROTA_RUNNER_STOP_GRACE_S="0.2")
        with running([*ROTA, "runner", "run"], folder=folder, environ=variables) as program:
            connection = await welcomed(gateway)
            await connection.assign(JOB)
            program.signal(signal.SIGTERM)
            assert await asyncio.to_thread(program.status) == 0
            assert "Open sessions may continue for 0.2 s." in program.out + program.err


@pytest.mark.soak
async def test_the_first_ctrl_c_lets_a_session_finish(folder: Path) -> None:
    async with stand_in() as gateway:
        await paired(folder, gateway)
        with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway)) as program:
            connection = await welcomed(gateway)
            await connection.assign(JOB)
            program.signal(signal.SIGINT)
            await connection.expect("drain")
            assert (await connection.op(JOB, "stat", {"path": "a"}))["ok"]
            assert (await connection.op(JOB, "close", {}))["ok"]
            await connection.expect("bye")
            assert await asyncio.to_thread(program.status) == 0
            assert "session begins" in program.err
            assert main.GRACEFUL_NOTICE in program.err
            assert main.IMMEDIATE_NOTICE not in program.err


async def test_sighup_shuts_down_but_is_ignored_after_ctrl_c(folder: Path) -> None:
    async with stand_in() as gateway:
        await paired(folder, gateway)
        with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway)) as program:
            connection = await welcomed(gateway)
            await connection.assign(JOB)
            program.signal(signal.SIGINT)
            await connection.expect("drain")
            program.signal(signal.SIGHUP)
            assert (await connection.op(JOB, "stat", {"path": "a"}))["ok"]
            assert (await connection.op(JOB, "close", {}))["ok"]
            await connection.expect("bye")
            assert await asyncio.to_thread(program.status) == 0
        with running([*ROTA, "runner", "run"], folder=folder, environ=environ(folder, gateway), name="b") as program:
            connection = await welcomed(gateway)
            await connection.assign(JOB)
            program.signal(signal.SIGHUP)
            await connection.expect("drain")
            await connection.expect("bye")
            assert await asyncio.to_thread(program.status) == 0
