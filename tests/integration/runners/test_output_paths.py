"""`stdout_path` and `stderr_path` keep all that a tool writes. `test_media_output.py` has the limits."""

import json

from tests.integration.runners.local_apps import COMPILE, TONE, local_app


async def test_the_output_of_a_tool_is_written_to_a_file_of_the_session(tmp_path):
    async with local_app(tmp_path) as app, app.session(COMPILE) as session:
        await session.ffmpeg([*TONE, "tone.wav"], stderr_path="log.txt")
        await session.ffprobe(["-show_format", "-of", "json", "tone.wav"], stdout_path="format.json")
        assert b"tone.wav" in await session.read("log.txt")
        assert json.loads(await session.read("format.json"))["format"]["format_name"] == "wav"
