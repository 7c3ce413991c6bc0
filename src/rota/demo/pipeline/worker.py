"""One worker of the pipeline demo: `python -m rota.demo.pipeline.worker NAME DSN FOLDER FFMPEG FFPROBE [STEP…]`.

It logs each call of a step's function. The first worker that runs one of the given steps is killed with SIGKILL while
it does so. It sends that signal itself, because another process could miss a short step. It reads no settings.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Collection
from functools import partial
from pathlib import Path

from msgspec import structs

from rota.demo.ffmpeg_run import OnProgress
from rota.demo.pipeline.evidence import Call, CallLog
from rota.demo.pipeline.handlers import make_app
from rota.demo.pipeline.video import Editor
from rota.demo.workers import RECOVERY_S, work
from rota.runners.media.io.tools import Tools
from rota.settings import Settings
from rota.worker.io.execution.current import current


def observe(worker: str, calls: CallLog, deadly: Collection[str]) -> OnProgress:
    """Logs the start of the current step, and returns the callback for its progress."""
    ctx = current()
    assert ctx.current_step is not None, "the editor is called only in steps"
    call = Call(ctx.id, ctx.current_step.name, ctx.job.lease.epoch, worker)
    calls.append(call)

    async def report(fraction: float) -> None:
        ctx.progress(fraction, call.step)
        if call.step in deadly and not any(other.killed and other.step == call.step for other in calls.read()):
            calls.append(structs.replace(call, killed=True))
            os.kill(os.getpid(), signal.SIGKILL)

    return report


async def main(name: str, dsn: str, folder: str, ffmpeg: str, ffprobe: str, *deadly: str) -> None:
    """Runs jobs until SIGTERM."""
    settings = Settings(dsn=dsn, poll_s=0.5, stop_grace_s=1, recovery_s=RECOVERY_S, log_format="text")
    tools = Tools(ffmpeg=Path(ffmpeg), ffprobe=Path(ffprobe))
    editor = Editor(Path(folder), tools, partial(observe, name, CallLog(Path(folder)), deadly))
    await work(make_app(settings, editor))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
    os._exit(0)
