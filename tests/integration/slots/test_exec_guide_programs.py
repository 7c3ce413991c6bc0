"""The command lines of docs/guide/exec-servers.md work with the real ffmpeg, ffprobe, qpdf and pdftoppm."""

import json
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from rota.errors import ExecFailed, ExecRefused
from rota.interfaces.commands import Call
from rota.io.run_command import run_buffered
from tests.integration.slots.real_exec_server import real_exec_server
from tests.integration.slots.test_cli_exec import run
from tests.integration.slots.test_exec_guide import PAGE, example_config
from tests.integration.slots.test_legacy import client_of
from tests.postgres_servers import unavailable

pytestmark = pytest.mark.ci

DAMAGED_PDF = b"""%PDF-1.4
1 0 obj << /Type /Catalog /Pages 2 0 R >> endobj
2 0 obj << /Type /Pages /Kids [3 0 R] /Count 1 >> endobj
3 0 obj << /Type /Page /Parent 2 0 R /MediaBox [0 0 99 99] /Resources << >> /Contents 4 0 R >> endobj
4 0 obj << /Length 7 >> stream
%SHAPES
endstream endobj
trailer << /Root 1 0 R /Size 5 >>
"""
"""It has no cross-reference table, which qpdf repairs with a warning."""


def need(program):
    if shutil.which(program) is None:
        unavailable(program, f"{program} is not installed")


def documented(service):
    """Returns the arguments of the page's `rota exec` line for a service."""
    (line,) = [line for line in PAGE.read_text().splitlines() if line.startswith(f"rota exec {service} ")]
    return shlex.split(line)[1:]


@pytest.fixture
async def server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with real_exec_server(example_config()) as server:
        yield server


@pytest.fixture
def video(tmp_path):
    """An MP4 whose index is at the end, beyond what ffmpeg buffers of a stream."""
    need("ffmpeg")
    path = tmp_path / "in.mp4"
    source = "testsrc=size=320x240:rate=25:duration=1,noise=alls=60"
    subprocess.run(
        ["ffmpeg", "-v", "error", "-f", "lavfi", "-i", source, "-c:v", "mpeg4", "-q:v", "1", path], check=True
    )
    assert path.read_bytes().index(b"moov") > 100_000
    return path


@pytest.mark.soak
async def test_an_ordinary_mp4_is_transcoded_and_probed(server, video):
    assert await run(server, *documented("transcode")) == (0, b"", "")
    video.with_name("out.mp4").replace(video)
    status, out, err = await run(server, *documented("ffprobe"))
    assert (status, err) == (0, "")
    found = json.loads(out)
    assert (found["streams"][0]["width"], found["streams"][0]["height"]) == (480, 360)
    assert float(found["format"]["duration"]) == pytest.approx(1, abs=0.01)


async def test_a_caller_cannot_make_ffprobe_open_another_file(server, video):
    async with client_of(server) as client:
        for args in (["-i", str(video)], [str(video)], ["other"], ["-o", "file"], ["-show_entries", "-report"]):
            with pytest.raises(ExecRefused):
                await run_buffered(client, Call("ffprobe", args, video))
        with pytest.raises(ExecFailed, match="not on whitelist"):
            await run_buffered(client, Call("ffprobe", ["-show_format"], b"ffconcat version 1.0\nfile other\n"))


async def test_the_error_for_a_truncated_mp4_names_the_cause(server, video):
    async with client_of(server) as client:
        with pytest.raises(ExecFailed, match="moov atom not found"):
            await run_buffered(client, Call("transcode", stdin=video.read_bytes()[:50_000]))


async def test_qpdf_stamps_a_document_despite_warnings(server):
    need("qpdf")
    Path("report.pdf").write_bytes(DAMAGED_PDF.replace(b"SHAPES", b"report"))
    Path("draft.pdf").write_bytes(DAMAGED_PDF.replace(b"SHAPES", b"stamps"))
    status, _, err = await run(server, *documented("stamp"))
    assert status == 0
    assert "succeeded with warnings" in err
    plain = subprocess.run(["qpdf", "--qdf", "out.pdf", "-"], check=True, capture_output=True).stdout
    assert b"%report" in plain
    assert b"%stamps" in plain


async def test_pdftoppm_delivers_a_file_for_each_page(server):
    need("qpdf")
    need("pdftoppm")
    Path("one.pdf").write_bytes(DAMAGED_PDF)
    for numbers in ([f"{number:02}" for number in range(1, 13)], ["1", "2"]):
        pages = ["--pages", "one.pdf", ",".join("1" * len(numbers)), "--"]
        subprocess.run(["qpdf", "--warning-exit-0", "--empty", *pages, "report.pdf"], check=True)
        assert await run(server, *documented("pages")) == (0, b"", "")
        found = {page.name: page.read_bytes()[:4] for page in Path("pages").glob("*.png")}
        assert found == {f"page-{number}.png": b"\x89PNG" for number in numbers}
