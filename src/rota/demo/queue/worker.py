"""One worker of the queue demo: `python -m rota.demo.queue.worker DSN FFMPEG FFPROBE`. It reads no settings."""

import asyncio
import os
import sys
from pathlib import Path

from rota.demo.queue.handlers import make_app
from rota.demo.workers import RECOVERY_S, work
from rota.runners.media.io.tools import Tools
from rota.settings import Settings


async def main(dsn: str, ffmpeg: str, ffprobe: str) -> None:
    """Runs jobs until SIGTERM."""
    settings = Settings(dsn=dsn, poll_s=0.5, stop_grace_s=5, recovery_s=RECOVERY_S, log_format="text")
    tools = Tools(ffmpeg=Path(ffmpeg), ffprobe=Path(ffprobe))
    await work(make_app(settings, tools=tools))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
    os._exit(0)
