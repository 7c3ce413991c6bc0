"""The runner demo's application: one kind of job that cuts a video on a runner, written as a user would write it."""

import json
from dataclasses import dataclass
from typing import Any, Final

from rota.app import App
from rota.interfaces.sessions import Target
from rota.queue.retry import Fixed
from rota.runners.media.expectation import Media
from rota.settings import Settings
from rota.worker.io.execution.ctx.context import Context

KIND: Final = "cut"
CUT_S: Final = 4


@dataclass(frozen=True, slots=True)
class Cut:
    """The payload of a job.

    Attributes:
        source: The key of the input video in the object store.
        to: The key of the output.
        target: The runners that may do the work.
        slowly: Whether to read the video at playback speed, so that the demo can interrupt the job.
    """

    source: str
    to: str
    target: Target = "CloudPool"
    slowly: bool = False


def make_app(settings: Settings) -> App:
    """Builds the application with its handler."""
    app = App(settings=settings)

    @app.job(KIND, limit=4, lease_s=60, heartbeat_s=1, max_tries=5, retry=Fixed(1.0))
    async def cut(ctx: Context, job: Cut) -> dict[str, Any]:
        async with ctx.session("video.compile", target=job.target) as session:
            ctx.progress(0, f"session {session.id[:8]}")
            await session.stage("in.mp4", source=job.source)
            probed = await session.ffprobe(["-v", "error", "-show_format", "-of", "json", "in.mp4"])
            length_s = float(json.loads(probed.stdout)["format"]["duration"])
            pace = ["-re"] if job.slowly else []
            cut = ["-ss", "1", "-i", "in.mp4", "-t", str(CUT_S)]
            encoding = ["-vf", "scale=640:-2", "-preset", "veryfast", "-an"]
            run = session.ffmpeg([*pace, *cut, *encoding, "out.mp4"])
            async for step in run:
                ctx.progress(step.fraction, step.detail)
            published = await session.publish(
                "out.mp4", to=job.to, expect=Media(duration_s=CUT_S, video=True, audio=False, width=640, format="mp4")
            )
        return {"key": published.key, "bytes": published.bytes, "source_s": round(length_s, 1)}

    return app
