"""Each sandbox layer on its own: files beside the session and a listener on loopback must stay out of reach."""

import asyncio
import os
import select
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from rota.runners.agent.io.capabilities import probe
from rota.runners.media.io.sandbox_probe import LAUNCHER, detect_sandbox
from rota.runners.media.sandbox import Limits, Sandbox, SandboxLayer
from rota.settings import Settings
from tests.postgres_servers import unavailable
from tests.runners.sessions import Found, found_tools

pytestmark = pytest.mark.ci

PYTHON = os.path.realpath(sys.executable)
GENEROUS = Limits(cpu_s=60, file_bytes=1 << 30, memory_bytes=8 << 30)

# A stand-in for a compromised ffmpeg.
PROBE = """use Socket;
sub try_it { my ($name, $done) = @_; print "$name ", ($done ? "yes" : "no"), "\\n"; }
try_it("secret", open(my $a, "<", $ARGV[0]));
try_it("escape", open(my $b, ">", "$ARGV[0].new"));
try_it("own", open(my $c, ">", "./own"));
try_it("passwd", open(my $d, "<", "/etc/passwd"));
my $socket = socket(my $s, PF_INET, SOCK_STREAM, 0);
try_it("tcp", $socket && connect($s, sockaddr_in($ARGV[1], inet_aton("127.0.0.1"))));
my $udp = socket(my $u, PF_INET, SOCK_DGRAM, 0);
try_it("udp", $udp && defined(send($u, "x", 0, sockaddr_in($ARGV[1], inet_aton("127.0.0.1")))));
try_it("exec", system("/bin/true") == 0);
print "env ", join(",", sort keys %ENV), "\\n";
"""


def run_probe(isolation: Sandbox, folder: Path, secret: Path, port: int) -> dict[str, str]:
    """Runs the probe script in a sandbox, and returns which of its attempts succeeded."""
    # Perl takes the place of ffmpeg, and its script is in the session's folder.
    (folder / "script").write_text(PROBE)
    command = isolation.command(
        "/usr/bin/perl", ["./script", str(secret), str(port)], folder=str(folder), limits=GENEROUS
    )
    done = subprocess.run(
        command, cwd=folder, env={"SECRET": "x"}, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr
    lines = (line.partition(" ") for line in done.stdout.splitlines())
    return {name: found for name, _, found in lines}


@pytest.fixture
def secret(tmp_path: Path) -> Path:
    path = tmp_path / "secret"
    path.write_text("not yours")
    return path


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    path = tmp_path / "session"
    path.mkdir()
    return path


BUBBLEWRAP_WITH_SECCOMP = (SandboxLayer.BUBBLEWRAP, SandboxLayer.SECCOMP)
EXPECTED = {
    None: {"secret": "yes", "tcp": "yes", "udp": "yes", "exec": "yes"},
    SandboxLayer.BUBBLEWRAP: {"secret": "no", "escape": "no", "passwd": "no", "tcp": "no"},
    SandboxLayer.LANDLOCK: {"secret": "no", "escape": "no", "passwd": "no", "tcp": "no", "exec": "no"},
    SandboxLayer.SECCOMP: {"tcp": "no", "udp": "no", "exec": "no"},
    BUBBLEWRAP_WITH_SECCOMP: {"secret": "no", "escape": "no", "passwd": "no", "tcp": "no", "udp": "no", "exec": "no"},
    SandboxLayer.NETWORK_NAMESPACE: {"tcp": "no", "udp": "no"},
}


@pytest.mark.matrix
@pytest.mark.parametrize("layer", list(EXPECTED), ids=str)
def test_each_layer_blocks_what_it_should(
    layer: SandboxLayer | tuple[SandboxLayer, ...] | None, folder: Path, secret: Path
) -> None:
    layers = () if layer is None else layer if isinstance(layer, tuple) else (layer,)
    found = detect_sandbox("/usr/bin/perl", bubblewrap=None if SandboxLayer.BUBBLEWRAP in layers else "/absent")
    if not set(layers) <= set(found.layers):
        unavailable("sandbox", f"{layer} is not available on this machine")
    isolation = Sandbox(PYTHON, LAUNCHER, layers, found.bubblewrap)
    with socket.create_server(("127.0.0.1", 0)) as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(tcp.getsockname())
        seen = run_probe(isolation, folder, secret, tcp.getsockname()[1])
        # Loopback traffic has arrived by the time that the sender has exited.
        arrived = select.select([tcp, udp], [], [], 0)[0]
    # Landlock does not restrict UDP, which is why it is combined with other layers.
    assert arrived == {None: [tcp, udp], SandboxLayer.LANDLOCK: [udp]}.get(layer, [])
    assert {name: seen[name] for name in EXPECTED[layer]} == EXPECTED[layer]
    assert seen["own"] == "yes" and (folder / "own").exists()
    assert secret.read_text() == "not yours"
    assert set(seen["env"].split(",")) <= {"LC_ALL", "PWD"}


def test_the_layers_without_bubblewrap_block_everything_together(folder: Path, secret: Path) -> None:
    isolation = detect_sandbox("/usr/bin/perl", bubblewrap="/absent")
    if SandboxLayer.LANDLOCK not in isolation.layers:
        unavailable("sandbox", "there is no Landlock on this machine")
    with socket.create_server(("127.0.0.1", 0)) as tcp:
        seen = run_probe(isolation, folder, secret, tcp.getsockname()[1])
    assert {name for name, found in seen.items() if found == "yes"} == {"own"}


LIBRARY = "#include <fcntl.h>\nint opens(char *path, int how) { return open(path, how) >= 0; }"
READER = """#include <fcntl.h>
#include <stdio.h>
int opens(char *, int);
int main(int count, char **paths) {
    while (*++paths) puts(opens(*paths, O_WRONLY) ? "writes" : opens(*paths, O_RDONLY) ? "reads" : "no");
}"""


@pytest.mark.matrix
@pytest.mark.parametrize("layer", [SandboxLayer.BUBBLEWRAP, SandboxLayer.LANDLOCK], ids=str)
@pytest.mark.parametrize("compiler", ["gcc", "musl-gcc"])
def test_a_program_reads_its_own_libraries_and_nothing_beside_them(
    compiler: str, layer: SandboxLayer, folder: Path, tmp_path: Path
) -> None:
    bubblewrap = None if layer is SandboxLayer.BUBBLEWRAP else "/absent"
    if not shutil.which(compiler) or layer not in detect_sandbox("/usr/bin/perl", bubblewrap=bubblewrap).layers:
        unavailable("sandbox", f"there is no {compiler}, or {layer} is not available on this machine")
    prefix, link = tmp_path / "my tools", tmp_path / "link"
    secrets = [prefix / "secret", prefix / "bin/secret", prefix / "lib/secret"]
    for secret in secrets:
        secret.parent.mkdir()
        secret.touch()
    for source, options in (
        (LIBRARY, "-shared -fPIC -o lib/libown.so"),
        (READER, "-Llib -lown -Wl,-rpath,$ORIGIN/../lib -o bin/reader"),
    ):
        subprocess.run([compiler, "-xc", "-", *options.split()], input=source, text=True, cwd=prefix, check=True)
    link.symlink_to(prefix / "bin/reader")
    isolation = detect_sandbox(link, bubblewrap=bubblewrap)
    assert layer in isolation.layers
    paths = [str(path) for path in (prefix / "lib/libown.so", *secrets)]
    command = isolation.command(str(link), paths, folder=str(folder), limits=GENEROUS)
    assert subprocess.check_output(command, cwd=folder, text=True, timeout=60).split() == ["reads", "no", "no", "no"]


@pytest.mark.matrix
@pytest.mark.parametrize("layer", [SandboxLayer.BUBBLEWRAP, SandboxLayer.LANDLOCK], ids=str)
def test_musl_finds_libraries_through_its_path_file(layer: SandboxLayer, tmp_path: Path) -> None:
    bubblewrap = None if layer is SandboxLayer.BUBBLEWRAP else "/absent"
    if not shutil.which("musl-gcc") or layer not in detect_sandbox("/usr/bin/perl", bubblewrap=bubblewrap).layers:
        unavailable("sandbox", f"there is no musl-gcc, or {layer} is not available on this machine")
    for name in ("bin", "etc", "lib"):
        (tmp_path / name).mkdir()
    loader = Path(shutil.copy(next(Path("/lib").glob("ld-musl-*.so.1")), tmp_path / "lib"))
    (tmp_path / "etc" / loader.name.replace(".so.1", ".path")).write_text(str(loader.parent))
    for source, options in (
        (LIBRARY, ["-shared", "-fPIC", "-olib/libown.so"]),
        (READER, ["-Llib", "-lown", f"-Wl,--dynamic-linker={loader}", "-obin/reader"]),
    ):
        subprocess.run(["musl-gcc", "-xc", "-", *options], input=source, text=True, cwd=tmp_path, check=True)
    assert layer in detect_sandbox(tmp_path / "bin/reader", bubblewrap=bubblewrap).layers


@pytest.mark.soak
@pytest.mark.parametrize(
    "found", [found for found in found_tools() if found.ffmpeg.name == "ffmpeg"], ids=lambda found: found.name
)
def test_each_installed_ffmpeg_and_ffprobe_works_in_the_full_sandbox(found: Found, folder: Path) -> None:
    ability = probe(Settings(ffmpeg=str(found.ffmpeg)))
    assert ability.isolation.layers == detect_sandbox("/usr/bin/perl").layers
    command = ability.isolation.command(str(ability.tools.ffprobe), ["-version"], folder=str(folder), limits=GENEROUS)
    assert subprocess.check_output(command, cwd=folder, timeout=60).startswith(b"ffprobe version")


def test_the_command_does_not_run_if_a_layer_cannot_be_applied(folder: Path, tmp_path: Path) -> None:
    broken_launcher = tmp_path / "launcher.py"
    source = Path(LAUNCHER).read_text()
    broken_launcher.write_text(source.replace("return max(0, int(_libc", "return 0 and max(0, int(_libc"))
    isolation = Sandbox(PYTHON, str(broken_launcher), (SandboxLayer.LANDLOCK,))
    command = isolation.command("/bin/true", [], folder=str(folder), limits=GENEROUS)
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 125 and "Landlock" in done.stderr


@pytest.mark.soak
def test_cpu_and_file_size_limits_are_enforced(folder: Path) -> None:
    isolation = detect_sandbox("/usr/bin/perl")
    limits = Limits(cpu_s=1, file_bytes=1000, memory_bytes=8 << 30)
    for script, number in (("while (1) {}", "9 24"), ('open(F, ">", "x"); $| = 1; print F "x" x 2000; close F;', "25")):
        command = isolation.command("/usr/bin/perl", ["-e", script], folder=str(folder), limits=limits)
        done = subprocess.run(command, cwd=folder, capture_output=True, check=False, timeout=60)
        assert str(abs(done.returncode) % 128) in number.split(), (script, done)
    assert (folder / "x").stat().st_size == 1000


async def test_a_missing_program_gets_no_layers(tmp_path: Path) -> None:
    found = await asyncio.to_thread(detect_sandbox, tmp_path / "absent")
    assert found.layers == ()
