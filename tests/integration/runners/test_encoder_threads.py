"""Encoders see the same CPUs, and start the same threads, in every sandbox as outside."""

import re
import subprocess
from pathlib import Path

import pytest

from rota.runners.media.io.sandbox_probe import detect_sandbox
from rota.runners.media.sandbox import Limits, SandboxLayer
from tests.postgres_servers import unavailable
from tests.runners.sessions import features_of, found_tools

pytestmark = pytest.mark.ci

LIMITS = Limits(cpu_s=60, file_bytes=1 << 20, memory_bytes=64 << 30)
THREADS = re.compile(r"No thread pool|Thread pool .*|frame threads .*|threads=\d+|using cpu capabilities.*")
EACH_SANDBOX = pytest.mark.parametrize("layer", [SandboxLayer.BUBBLEWRAP, SandboxLayer.LANDLOCK], ids=str)


def sandboxed(layer, program, argv, folder):
    sandbox = detect_sandbox(program, bubblewrap=None if layer is SandboxLayer.BUBBLEWRAP else "/absent")
    if layer not in sandbox.layers:
        unavailable("sandbox", f"{layer} is not available on this machine")
    return sandbox.command(str(program), argv, folder=str(folder), limits=LIMITS)


def output_of(command, folder):
    return subprocess.check_output(command, cwd=folder, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT, text=True)


@pytest.mark.matrix
@EACH_SANDBOX
@pytest.mark.parametrize("found", found_tools(), ids=lambda found: found.name)
def test_x264_and_x265_start_the_same_threads_as_outside(found, layer, tmp_path):
    encoders = sorted({"libx264", "libx265"} & features_of(found.ffmpeg))
    if not encoders:
        unavailable("x264", "this ffmpeg has neither x264 nor x265")
    outputs = " ".join(f"-c:v {encoder} -f matroska {encoder}.mkv" for encoder in encoders)
    argv = f"-y -f lavfi -i testsrc2=s=320x240:d=0.08 {outputs}".split()
    outside = sorted(THREADS.findall(output_of([found.ffmpeg, *argv], tmp_path)))
    inside = sorted(THREADS.findall(output_of(sandboxed(layer, found.ffmpeg, argv, tmp_path), tmp_path)))
    assert outside and inside == outside


@EACH_SANDBOX
def test_the_topology_is_readable_and_other_system_files_are_not(layer, tmp_path):
    topology = ["/sys/devices/system/cpu/online", "/sys/devices/system/node/node0/cpumap", "/proc/cpuinfo"]
    readable = [path for path in (*topology, "/proc/self/status") if Path(path).exists()]
    hidden = ["/sys/class/net/lo/address", "/sys/devices/system/node/node0/subsystem/uevent", "/sys/kernel/notes"]
    script = 'for (@ARGV) { print "$_\\n" if open(my $file, "<", $_) }'
    command = sandboxed(layer, "/usr/bin/perl", ["-e", script, *readable, *hidden], tmp_path)
    assert output_of(command, tmp_path).split() == readable
