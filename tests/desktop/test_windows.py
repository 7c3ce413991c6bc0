"""What only Windows has: further names for a file, reparse points, access control lists and job objects."""

import asyncio
import ctypes
import os
import subprocess
import sys
import threading

import psutil
import pytest

if sys.platform != "win32":
    pytest.skip("needs Windows; tests/wine runs this file under Wine", allow_module_level=True)

import _winapi

import win32api
import win32security

from rota.errors import MediaError, SettingsError
from rota.io.tree import remove_tree
from rota.io.windows.command import start_command
from rota.io.windows.job_object import JobObject, system_environment
from rota.runners.agent.io.identity import Identity, new_key, read_identity, write_identity
from rota.runners.media.io.native import launcher
from rota.runners.media.io.tools import find_tools

GIB = 1 << 30
WAIT_S = 60
PICTURE = ["-f", "lavfi", "-i", "testsrc=size=160x90:rate=10", "-t", "1"]
PYTHON = sys._base_executable
WITH_CHILD = """
import subprocess, sys, time
child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"], creationflags=8)  # detached
print(child.pid, flush=True)
time.sleep(float(sys.argv[1]))
"""
IS_WINE = hasattr(ctypes.WinDLL("ntdll"), "wine_get_version")
not_under_wine = pytest.mark.skipif(IS_WINE, reason="Wine 8 does not implement it")


async def test_another_case_is_not_a_way_to_a_file(session):
    await session.write("Films/a.mp4", "first")
    for path in ("Films/A.mp4", "films/a.mp4", "films/b.mp4"):
        await session.fails("writeFile", "invalid_path", path=path, content="second", encoding="utf8")
        await session.fails("read", "invalid_path", path=path, maxBytes=10)
        await session.fails("ffmpeg", "argv_not_allowed", argv=["-y", *PICTURE, path])
    await session.fails("ffprobe", "argv_not_allowed", argv=["Films/A.mp4"])
    assert await session.paths() == ["Films", "Films/a.mp4"]
    assert await session.read("Films/a.mp4") == "first"


async def test_a_short_name_is_not_a_way_to_a_file(session):
    await session.write("a long name.mp4", "first")
    short = os.path.basename(win32api.GetShortPathName(str(session.folder / "a long name.mp4")))
    if short == "a long name.mp4":
        pytest.skip("this disk has no short names")
    await session.fails("writeFile", "invalid_path", path=short, content="second", encoding="utf8")
    await session.fails("read", "invalid_path", path=short, maxBytes=10)
    await session.fails("ffmpeg", "argv_not_allowed", argv=["-y", *PICTURE, "-f", "mp4", short])
    assert await session.read("a long name.mp4") == "first"


@pytest.mark.parametrize("path", ["a?.mp4", "*.mp4", "a<.mp4", 'a".mp4', "a|b/c.mp4"])
async def test_a_character_that_windows_forbids_is_named(session, path):
    await session.write("ab.mp4")
    assert "? *" in await session.fails("writeFile", "invalid_path", path=path, content="", encoding="utf8")
    assert "? *" in await session.fails("ffmpeg", "argv_not_allowed", argv=[*PICTURE, path])


@not_under_wine
async def test_a_junction_is_neither_followed_nor_emptied(session, tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/secret.mp4").write_text("secret")
    _winapi.CreateJunction(str(tmp_path / "outside"), str(session.folder / "link"))
    await session.fails("read", "invalid_path", path="link/secret.mp4", maxBytes=10)
    await session.fails("writeFile", "invalid_path", path="link/new.txt", content="", encoding="utf8")
    await session.fails("ffprobe", "argv_not_allowed", argv=["link/secret.mp4"])
    await session.fails("ffmpeg", "argv_not_allowed", argv=[*PICTURE, "link/new.mp4"])
    assert await session.paths() == ["link"]
    remove_tree(session.folder)
    assert not session.folder.exists()
    assert os.listdir(tmp_path / "outside") == ["secret.mp4"]


async def test_a_file_that_another_program_holds_for_a_moment_is_replaced(session):
    await session.write("a.txt", "first")
    with (session.folder / "a.txt").open() as held:
        closing = threading.Timer(0.3, held.close)
        closing.start()
        await session.write("a.txt", "second")
        closing.join()
    assert await session.read("a.txt") == "second"


async def test_a_command_line_beyond_the_limit_is_refused(session):
    argv = [*PICTURE, "-metadata", "title=" + "x" * 33_000, "a.mp4"]
    assert "length limit" in await session.fails("ffmpeg", "argv_not_allowed", argv=argv)


def test_a_script_is_not_taken_for_ffmpeg(tmp_path):
    for name in ("ffmpeg.cmd", "ffprobe.cmd"):
        (tmp_path / name).write_text("@echo ffmpeg version 8")
    tools = find_tools(str(tmp_path / "ffmpeg.cmd"))
    with pytest.raises(MediaError, match=r"ffmpeg\.exe"):
        launcher.working_sandbox(tools.ffmpeg, tools.ffprobe)


def test_the_setting_may_name_the_folder_of_ffmpeg(tmp_path):
    for name in ("ffmpeg.exe", "ffprobe.exe"):
        (tmp_path / name).touch()
    assert find_tools(str(tmp_path)).ffprobe == tmp_path / "ffprobe.exe"


def test_a_key_that_everyone_may_read_is_refused(tmp_path):
    path = str(write_identity(tmp_path, Identity("wss://gateway", "device", "org", "desk", new_key()[0])))
    wanted = win32security.DACL_SECURITY_INFORMATION
    security = win32security.GetFileSecurity(path, wanted)
    acl = security.GetSecurityDescriptorDacl()
    acl.AddAccessAllowedAce(win32security.ACL_REVISION, 0x120089, win32security.ConvertStringSidToSid("S-1-1-0"))
    security.SetSecurityDescriptorDacl(True, acl, False)
    win32security.SetFileSecurity(path, wanted, security)
    with pytest.raises(SettingsError, match="can be read by others"):
        read_identity(tmp_path)


@pytest.fixture
def job():
    job = JobObject(memory_bytes=GIB, low_priority=False)
    yield job
    job.close()


def python_in(job, code, *args, folder, output):
    argv = [PYTHON, "-c", code, *args]
    return start_command(job, argv, env=system_environment(), folder=folder, outputs=[output.extend, output.extend])


@pytest.mark.parametrize("seconds", ["0", "600"], ids=["exits", "is stopped"])
async def test_a_detached_child_ends_with_its_command(job, tmp_path, seconds):
    output = bytearray()
    async with python_in(job, WITH_CHILD, seconds, folder=tmp_path, output=output) as exited, asyncio.timeout(WAIT_S):
        while not output.endswith(b"\n"):
            await asyncio.sleep(0.02)
        if seconds == "0":
            assert await exited == 0
        else:
            assert int(output) in job.pids()
    assert job.pids() == ()
    assert not psutil.pid_exists(int(output))


def test_a_command_and_its_child_end_when_their_runner_is_killed(tmp_path):
    runner = f"""
import asyncio, sys
from rota.io.windows.command import start_command
from rota.io.windows.job_object import JobObject, system_environment
async def main():
    job, argv = JobObject(memory_bytes={GIB}, low_priority=False), [{PYTHON!r}, "-c", {WITH_CHILD!r}, "600"]
    outputs = [lambda _: print(*job.pids(), flush=True)] * 2
    async with start_command(job, argv, env=system_environment(), folder=".", outputs=outputs) as exited:
        await exited
asyncio.run(main())
"""
    with subprocess.Popen([sys.executable, "-c", runner], cwd=tmp_path, stdout=subprocess.PIPE) as process:
        try:
            members = [psutil.Process(int(pid)) for pid in process.stdout.readline().split()]
        finally:
            process.kill()
    assert len(members) >= 2
    assert psutil.wait_procs(members, timeout=WAIT_S)[1] == []


@pytest.mark.parametrize("delay_s", [0, 0.001, 0.01])
async def test_a_command_that_is_cancelled_as_it_starts_still_ends(job, tmp_path, delay_s):
    async def run():
        async with python_in(job, "import time; time.sleep(600)", folder=tmp_path, output=bytearray()) as exited:
            await asyncio.wait([exited])

    task = asyncio.create_task(run())
    await asyncio.sleep(delay_s)
    task.cancel()
    await asyncio.wait([task], timeout=WAIT_S)
    assert task.cancelled() and job.pids() == ()


async def test_a_program_that_cannot_start_is_an_error(job, tmp_path):
    with pytest.raises(FileNotFoundError):
        async with start_command(job, [str(tmp_path / "none.exe")], env={}, folder=tmp_path, outputs=[print, print]):
            pass


async def test_the_status_of_a_crash_is_reported_whole(job, tmp_path):
    code = "import ctypes; ctypes.windll.kernel32.ExitProcess(ctypes.c_uint(0xC0000005))"
    async with python_in(job, code, folder=tmp_path, output=bytearray()) as exited:
        assert await exited == 0xC0000005


@not_under_wine
async def test_the_kernel_limits_the_memory_of_a_job(job, tmp_path):
    output = bytearray()
    async with python_in(job, f"bytearray({2 * GIB})", folder=tmp_path, output=output) as exited:
        await exited
    assert b"MemoryError" in output
