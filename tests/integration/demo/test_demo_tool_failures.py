"""The demo does not blame a file when ffprobe itself fails."""

import pytest

from rota.demo.ffmpeg_run import ToolFault
from rota.demo.probing import probe
from rota.runners.media.io.tools import Tools

pytestmark = pytest.mark.ci

SCRIPTS = {
    "cannot be started": None,
    "libavcodec.so": "echo 'ffprobe: error while loading shared libraries: libavcodec.so' >&2; exit 127",
    "short of memory": "kill -KILL $$",
    "Too many open files": "echo '[error] a.mp4: Too many open files' >&2; exit 1",
}


@pytest.mark.parametrize("reason", SCRIPTS)
async def test_a_failure_of_ffprobe_names_its_cause_and_not_the_file(reason, tmp_path):
    program, video = tmp_path / "ffprobe", tmp_path / "a.mp4"
    video.write_bytes(b"\0\0\0\x18ftypmp42")
    if SCRIPTS[reason] is not None:
        program.write_text(f"#!/bin/sh\n{SCRIPTS[reason]}\n")
        program.chmod(0o755)
    with pytest.raises(ToolFault, match=reason) as raised:
        await probe(video, tools=Tools(ffmpeg=program, ffprobe=program))
    assert "media file" not in str(raised.value)
