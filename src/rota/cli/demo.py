"""The commands `rota demo` (the queue), `rota demo pipeline`, `slots`, `runners`, `workspace` and `console`."""

import asyncio
import sys
from collections.abc import Coroutine
from pathlib import Path
from typing import Annotated, Any

from rota.cli.commands import Group
from rota.cli.exit_status import INTERRUPTED
from rota.cli.options import Json, duration_option, read_settings
from rota.cli.parameters import Argument, Option
from rota.cli.runtime import cancel_on_signals, interrupt_on_signals, on_signals
from rota.demo.console.run import run as run_console
from rota.demo.pipeline.run import run as run_pipeline
from rota.demo.queue.run import run as run_queue
from rota.demo.runners.run import run as run_runners
from rota.demo.slots.run import report as report_slots
from rota.demo.slots.run import run as run_slots
from rota.demo.workspace.run import run as run_workspace
from rota.io import terminal
from rota.io.logs import log
from rota.io.net.server import require_websockets
from rota.io.terminal import out
from rota.runners.media.io.tools import find_tools
from rota.runners.workspaces.io.development import prepare_image

DEFAULT_FOLDER = Path("rota-demo")
MEDIA = "media"


Files = Annotated[
    list[Path] | None,
    Argument(help="Videos, audio files or photos to process. The default is generated samples.", metavar="FILES…"),
]
Folder = Annotated[Path, Option("--folder", help="The folder for the database and the results.", metavar="DIR")]


class _Demos(Group):
    """Runs the queue demo unless the first argument names another one."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if not args or args[0] not in self.commands:
            args = [MEDIA, *args]
        return super().parse_args(ctx, args)


app = _Demos(
    help="Watch Rota process real media files.",
)


@app.command(
    MEDIA,
    hidden=True,
    epilog="See also `rota demo console` for the web console, `rota demo pipeline` for durable steps, "
    "`rota demo slots` for exec servers, `rota demo runners` for runners and `rota demo workspace` for workspaces.",
)
def demo(
    files: Files = None,
    folder: Folder = DEFAULT_FOLDER,
    kill: Annotated[bool, Option("--kill/--no-kill", help="Kill one of the two workers during a job.")] = True,
) -> None:
    """Process media files with an embedded PostgreSQL and two workers, and kill one worker to show the recovery."""
    settings = read_settings()
    # Hide the supervisor's warnings about the worker that is killed on purpose.
    log.setup_as("text", "error")
    running = run_queue(files or [], folder=folder.absolute(), console=out, ffmpeg=settings.ffmpeg, kill=kill)
    sys.exit(_run_until_signal(running))


@app.command("pipeline", short_help="Encode a video in parts with durable steps, while workers are killed.")
def pipeline(
    file: Annotated[
        Path | None, Argument(help="The video to encode. The default is a generated sample.", metavar="FILE")
    ] = None,
    folder: Folder = DEFAULT_FOLDER,
    kill: Annotated[bool, Option("--kill/--no-kill", help="Kill workers on the way.")] = True,
) -> None:
    """Split a video, encode the parts in parallel, join them and wait for an approval, while workers are killed."""
    settings = read_settings()
    log.setup_as("text", "error")
    running = run_pipeline(file, folder=folder.absolute(), console=out, ffmpeg=settings.ffmpeg, kill=kill)
    sys.exit(_run_until_signal(running))


@app.command("slots")
def slots(files: Files = None, folder: Folder = DEFAULT_FOLDER, as_json: Json = False) -> None:
    """Run media commands on three exec servers behind a load balancer, and kill one server to show the recovery."""
    require_websockets("This demo")
    settings = read_settings()
    log.setup_as("text", "error")
    console = None if as_json else out
    summary = _run_until_signal(
        run_slots(files or [], folder=folder.absolute(), console=console, ffmpeg=settings.ffmpeg)
    )
    if as_json:
        terminal.print_json(summary)
    else:
        report_slots(summary, out)
    sys.exit(0 if summary["ok"] else 1)


@app.command("runners")
def runners(
    folder: Folder = DEFAULT_FOLDER,
    kill: Annotated[bool, Option("--kill/--no-kill", help="Kill one runner and suspend another.")] = True,
) -> None:
    """Cut videos on a pool runner and a paired desktop, then kill one and suspend the other to show the recovery."""
    require_websockets("This demo")
    settings = read_settings()
    log.setup_as("text", "error")
    running = run_runners(folder=folder.absolute(), console=out, ffmpeg=settings.ffmpeg, kill=kill)
    sys.exit(_run_until_signal(running))


@app.command("workspace")
def workspace(
    folder: Folder = DEFAULT_FOLDER,
    kill: Annotated[bool, Option("--kill/--no-kill", help="Kill the runner during the render.")] = True,
) -> None:
    """Write, check and render a video in a container, and kill its runner to show the recovery."""
    require_websockets("This demo")
    given = read_settings()
    log.setup_as("text", "error")
    folder = folder.absolute() / "workspace"
    tools = find_tools(given.ffmpeg)
    interrupt_on_signals()
    settings = prepare_image(given, folder, tools, lambda step: terminal.write(f"{step}\n"))
    folder.mkdir(parents=True, exist_ok=True)
    running = run_workspace(folder=folder, console=out, settings=settings, tools=tools, kill=kill)
    sys.exit(_run_until_signal(running))


def _run_until_signal[T](demo: Coroutine[Any, Any, T]) -> T:
    """Returns the result of a demo. A signal cancels it, so that it cleans up, and ends the command."""
    if (result := asyncio.run(cancel_on_signals(demo))) is None:
        sys.exit(INTERRUPTED)
    return result


@app.command("console")
def console(
    port: Annotated[
        int | None,
        Option(
            "--port", min=0, max=65_535, help="Default: 8770, or a free port if that one is in use.", metavar="PORT"
        ),
    ] = None,
    duration_s: Annotated[
        float | None, duration_option("--for", help="Stop after this time, such as 30s.", high=86_400)
    ] = None,
) -> None:
    """Serve the web console on the live work of an online shop, until Ctrl-C. Nothing is kept."""
    settings = read_settings()
    log.setup_as("text", "error")

    async def serve() -> None:
        stopping = asyncio.Event()
        on_signals(stopping.set)
        await run_console(stopping=stopping, port=port, duration_s=duration_s, ffmpeg=settings.ffmpeg)

    asyncio.run(serve())
