"""`rota jobs stream`, and the end of a job's stream in `rota jobs show`."""

import json
from typing import Annotated, Any
lazy import asyncio

import msgspec

from rota.cli.options import Dsn, Schema
from rota.cli.parameters import Argument, Option
from rota.formats.hints import ROTA
from rota.formats.text import visible
from rota.io import terminal
lazy from rota.cli.queue.job_ids import find
lazy from rota.cli.queue.running import opened_app
lazy from rota.queue.streams import StreamTail


def stream(
    job_id: Annotated[str, Argument(help="A job id, or its first digits (8 or more).", metavar="ID")],
    offset: Annotated[int, Option("--offset", min=0, help="Start at this item.", metavar="N")] = 0,
    as_json: Annotated[bool, Option("--json", help="Print each item as one line of JSON.")] = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Print the items that a job emits with ctx.emit, and follow its stream until the job has ended.

    Each line has the item's offset, its run, its step and try, and its value.
    """

    async def run() -> None:
        async with opened_app(dsn=dsn, schema=schema, ids=[job_id]) as program:
            job = await find(await program._store(), job_id)
            async for item in program.stream(job.id, offset=offset):
                if as_json:
                    terminal.write(json.dumps(msgspec.to_builtins(item)) + "\n")
                else:
                    source = f"run {item.run}"
                    if item.step is not None:
                        source += f", {item.step}, try {item.tries}"
                    line = f"{item.offset}  [{source}]  {json.dumps(item.value, ensure_ascii=False)}"
                    terminal.write(visible(line) + "\n")

    asyncio.run(run())


def print_tail(tail: StreamTail) -> None:
    """Prints the last items of a stream and its size, if it has any."""
    if not tail.items:
        return
    terminal.out.print()
    terminal.print_table(
        ("offset", "run", "step", "try", "emitted value"),
        [(str(item.offset), str(item.run), item.step or "", str(item.tries), item.value) for item in tail.last],
        right=("offset", "run", "try"),
    )
    noun = "item" if tail.items == 1 else "items"
    count = f"{tail.items:,} {noun}"
    terminal.out.print(f"The stream has {count} ({tail.bytes:,} bytes); `{ROTA} jobs stream` prints it.", style="dim")


def size_as_json(tail: StreamTail) -> dict[str, Any]:
    """Returns the field that `rota jobs show --json` has for a stream."""
    return {"stream": {"items": tail.items, "bytes": tail.bytes}}
