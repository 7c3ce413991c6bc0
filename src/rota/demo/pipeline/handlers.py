"""The pipeline demo's application: a job with durable steps and its children, written as a user would write them."""

from dataclasses import dataclass
from typing import Final

from rota.app import App
from rota.demo.pipeline.video import Editor, Part, Video
from rota.queue.outcomes import Cancelled
from rota.queue.retry import Fixed
from rota.settings import Settings
from rota.worker.io.execution.ctx.context import Context

PIPELINE: Final = "pipeline"
PART: Final = "part"
APPROVAL: Final = "approval"


@dataclass(frozen=True, slots=True)
class Approval:
    """The value of the signal that lets the pipeline publish its video."""

    by: str


def make_app(settings: Settings, editor: Editor) -> App:
    """Builds the application with its handlers."""
    app = App(settings=settings)

    @app.job(PART, limit=1, heartbeat_s=1, max_tries=10, retry=Fixed(0.5))
    async def encode_part(ctx: Context, part: Part) -> Part:
        return await ctx.step("encode", editor.encode, part)

    @app.job(PIPELINE, limit=1, heartbeat_s=1, max_tries=10, retry=Fixed(0.5))
    async def pipeline(ctx: Context, source: Video) -> str | Cancelled:
        parts = await ctx.step("split", editor.split, source)
        children = [await ctx.spawn(f"part-{n}", encode_part, part) for n, part in enumerate(parts, start=1)]
        encoded = await ctx.join("parts", children)
        draft = await ctx.step("concat", editor.concat, encoded, source)
        approval = await ctx.wait(APPROVAL, timeout_s=24 * 3600, type=Approval)
        if approval is None:
            return Cancelled("The video was not approved within a day")
        return await ctx.step("publish", editor.publish, draft, approval.by)

    return app
