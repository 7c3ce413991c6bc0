"""One worker of the queue demo: `python -m rota.demo.queue.worker DSN FFMPEG FFPROBE`. It reads no settings."""

import asyncio
import contextlib
import os
import signal
import sys
from pathlib import Path

from rota.demo.media import pick_video_encoder
from rota.demo.queue.handlers import make_app
from rota.errors import MediaError
from rota.io.logs import log
from rota.runners.media.io.tools import Tools
from rota.settings import Settings


async def main(dsn: str, ffmpeg: str, ffprobe: str) -> None:
    """Runs jobs until SIGTERM."""
    settings = Settings(dsn=dsn, poll_s=0.5, stop_grace_s=5, log_format="text")
    log.setup(settings)
    tools = Tools(ffmpeg=Path(ffmpeg), ffprobe=Path(ffprobe))
    # The first command also starts the fork server. Run one now, so that this does not use up a job's short lease.
    with contextlib.suppress(MediaError):  # The jobs that are affected report the error.
        await pick_video_encoder(tools)
    worker = make_app(settings, tools=tools).worker(ends_process=True)
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.stop)
    await worker.run()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
    os._exit(0)
