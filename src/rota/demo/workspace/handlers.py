"""The workspace demo's application: one kind of job that writes a composition and renders it."""

import json
from collections.abc import Callable
from importlib import resources
from typing import Any, Final

from rota.app import App
from rota.interfaces.workspaces import Workspace
from rota.runners.media.expectation import Media
from rota.settings import Settings
from rota.worker.io.execution.ctx.context import Context

KIND: Final = "film"
COMPOSITION: Final = "src/compositions/Film.ts"
MISTAKE: Final = 'fps: "30"'
CORRECTION: Final = "fps: 30"
EXPECTED: Final = Media(duration_s=8, video=True, audio="aac", width=1280, height=720, format="mp4")
SCRIPT: Final = {
    "lines": ["Written by a task.", "Checked in a container.", "Rendered on a runner."],
    "melody": [0, 4, 7, 12, -3, 4, 9, 12, -7, 0, 5, 9, -5, 2, 7, 11, 14, 11, 7, 11, 12],
}


def make_app(settings: Settings, on_step: Callable[[Workspace, str], None]) -> App:
    """Builds the application. Its handler passes each of its steps to `on_step`, so that the demo can show them."""
    app = App(settings=settings)

    # With one try, only the recovery of the workspace can save the job.
    @app.job(KIND, limit=1, max_tries=1)
    async def film(ctx: Context, props: dict[str, Any]) -> dict[str, Any]:
        source = resources.files(__package__).joinpath("Film.ts").read_text(encoding="utf-8")
        async with ctx.workspace() as ws:
            await ws.write("src/script.json", json.dumps(SCRIPT))
            await ws.write(COMPOSITION, source.replace(CORRECTION, MISTAKE))
            on_step(ws, f"The task has opened a workspace, and written {COMPOSITION} and its script.")

            checked = await ws.exec("npm run typecheck")
            if checked.exit_code != 0:
                errors = [f"    {line}" for line in checked.stdout.splitlines() if "error" in line]
                on_step(ws, "\n".join(["The type check fails:", *errors]))
                draft = (await ws.read(COMPOSITION)).decode()
                await ws.write(COMPOSITION, draft.replace(MISTAKE, CORRECTION))
                await ws.exec("npm run typecheck", check=True)
                on_step(ws, f"The task has changed {MISTAKE} to {CORRECTION}, and the type check passes.")

            on_step(ws, "Rendering 240 frames with sound …")
            video = await ws.render("Film", [f"--props={json.dumps(props)}"], to="films/film.mp4", expect=EXPECTED)
            on_step(ws, "The render is complete, and Rota has verified the video.")
            recoveries = [{"op": one.op, "files": one.files, "duration_s": one.duration_s} for one in ws.recoveries]
        return {"key": video.key, "recoveries": recoveries}

    return app
