"""`rota transfer`: moves the queued tasks of a Celery app from one broker to another."""

import sys
import time
from importlib.util import find_spec
from typing import Annotated, Final

lazy from celery import Celery

from rota.cli.options import Json
from rota.cli.parameters import Argument, Option
from rota.errors import RotaError, SettingsError
from rota.formats.text import visible
from rota.io import terminal
from rota.io.importing import import_app, program_errors
lazy from rota.contrib.celery.transfer import main as transfers

PROGRESS_S: Final = 2.0
SHOWN_LINES: Final = 20
"""The most sentences about what stays that the error has."""

Source = Annotated[str, Argument(help="The URL of the broker to empty: Redis, RabbitMQ or Rota.", metavar="SOURCE")]
Destination = Annotated[str, Argument(help="The URL of the broker to fill.", metavar="DESTINATION")]
Program = Annotated[
    str | None,
    Option("--app", "-A", metavar="APP", help="The Celery app, as shop.celery:app, for its queues and options."),
]
Queues = Annotated[
    list[str] | None,
    Option(
        "--queue",
        "--queues",
        "-Q",
        metavar="NAMES",
        help="Only these queues, separated by commas. Default: all, and on RabbitMQ those of the app.",
    ),
]
Unacknowledged = Annotated[
    bool, Option("--unacknowledged", help="Also move the tasks that Redis holds for workers that were killed.")
]


def transfer(  # noqa: PLR0917 - the options of a command
    source: Source,
    destination: Destination,
    program: Program = None,
    queues: Queues = None,
    unacknowledged: Unacknowledged = False,
    as_json: Json = False,
) -> None:
    """Move queued Celery tasks to another broker, with their IDs, queues, priorities and ETAs.

    Run it before you stop the source's workers, which know the revoked tasks, and again afterwards. The exit status
    is 1 if the source still has tasks. An interrupted run loses nothing, and you can repeat it.
    """
    if find_spec("celery") is None:
        raise SettingsError("rota transfer needs Celery. Run it in the environment of your application.")
    celery = Celery() if program is None else import_app(program, Celery)
    with program_errors(program or "celery"):
        celery.loader.import_default_modules()
    shown_at = time.monotonic()

    def on_progress(queue: str, count: int, total: int) -> None:
        nonlocal shown_at
        if time.monotonic() - shown_at >= PROGRESS_S:
            shown_at = time.monotonic()
            _note(f"{queue}: {count:,} of {total:,}")

    names = [name.strip() for given in queues or () for name in given.split(",") if name.strip()]
    done = transfers.transfer(
        celery, (source, destination), names, unacknowledged=unacknowledged, on_progress=on_progress, warn=_note
    )
    if as_json:
        terminal.print_json(done._asdict())
    else:
        for queue, count in done.moved.items():
            terminal.write(visible(f"Moved {count:,} from {queue}.") + "\n")
        terminal.write(f"Moved {done.moved.total():,} in all.\n")
    if done.left:
        raise RotaError(_summary(done.left))


def _summary(left: list[str]) -> str:
    lines = list(dict.fromkeys(left))
    if len(lines) > SHOWN_LINES:
        lines[SHOWN_LINES:] = [f"There are {len(lines) - SHOWN_LINES:,} more, which --json lists."]
    return "\n".join(["The source is not empty.", *map(visible, lines)])


def _note(text: str) -> None:
    print(visible(text), file=sys.stderr, flush=True)
