"""The `rota objects` commands, which move files into and out of the object store."""

import asyncio
import contextlib
import os
import posixpath
import stat
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Annotated, Any, Final

import click
from rich import progress as bars
from rich.console import Console
from rich.filesize import decimal
from rich.table import Column
from rich.text import Text

from rota.cli import messages
from rota.cli.commands import Group
from rota.cli.options import Json, duration_option, read_settings
from rota.cli.parameters import Argument, Option
from rota.cli.runtime import on_signals
from rota.errors import ObjectError
from rota.formats.hints import ROTA
from rota.formats.text import visible
from rota.io import terminal
from rota.io.native import files, streams
from rota.objects.io.client import Objects, Progress
from rota.objects.io.files import Source
from rota.objects.keys import check_key
from rota.objects.store import ABANDONED_AFTER_S, CHUNK_BYTES, EXPIRES_S_MAX, GET_S, ObjectInfo

STANDARD_STREAM: Final = "-"
INPUT_POLL_S: Final = 0.2
"""How long a thread waits for standard input at a time, and so how long it can delay an interrupt."""

Key = Annotated[str, Argument(help="The object's key.", metavar="KEY")]
Quiet = Annotated[bool, Option("--quiet", "-q", help="Show no progress bar and no summary.")]

app = Group(help="Upload, download, list and delete files in the object store that ROTA_OBJECTS names.")


@app.command("put", short_help="Upload a file.")
def put(
    file: Annotated[str, Argument(help="The file to upload, or - for standard input.", metavar="FILE")],
    key: Annotated[
        str,
        Argument(
            help="The object's key. If it is omitted or ends with /, the file's name is added.",
            metavar="KEY",
        ),
    ] = "",
    content_type: Annotated[
        str | None,
        Option("--content-type", help="The media type. Default: guessed from the key.", metavar="TYPE"),
    ] = None,
    quiet: Quiet = False,
    as_json: Json = False,
) -> None:
    """Upload a file. An existing object is replaced once the upload is complete."""
    if not key or key.endswith("/"):
        if file == STANDARD_STREAM:
            raise click.BadParameter("standard input has no name, so give the whole key.", param_hint="KEY")
        key += os.path.basename(file.rstrip("/"))
    if file != STANDARD_STREAM and not os.path.exists(file) and os.path.isfile(key):
        raise ObjectError(f"There is no file {file!r}. The file comes first: {ROTA} objects put FILE KEY.")
    source = _standard_input() if file == STANDARD_STREAM else file
    with _progress_bar(key, hidden=quiet or as_json) as progress:
        info = _run(lambda objects: objects.put(key, source, content_type=content_type, progress=progress))
    _report(f"Uploaded {key} ({decimal(info.size_bytes)}).", _plain(info), quiet=quiet, as_json=as_json)


@app.command("get", short_help="Download an object.")
def get(
    key: Key,
    file: Annotated[
        str,
        Argument(help="The file or folder to write to, or - for standard output.", metavar="FILE"),
    ] = ".",
    quiet: Quiet = False,
    as_json: Json = False,
) -> None:
    """Download an object. An existing file is replaced once the download is complete."""
    if file == STANDARD_STREAM:
        if as_json:
            raise click.BadParameter("standard output cannot hold both the object and JSON.", param_hint="--json")
        try:
            with _progress_bar(key, hidden=quiet or sys.stdout.isatty()) as progress:
                _run(lambda objects: objects.get(key, sys.stdout.buffer, progress=progress))
        except BrokenPipeError:
            terminal.exit_on_broken_pipe()
        return
    if file.endswith(("/", os.sep)) or os.path.isdir(file):
        name = posixpath.basename(key)
        if not files.is_plain_name(name):
            raise click.BadParameter(f"no file can be called {name!r} on this system, so name one.", param_hint="FILE")
        file = os.path.join(file, name).removeprefix(f".{os.sep}")
    with _progress_bar(key, hidden=quiet or as_json) as progress:
        info = _run(lambda objects: objects.get(key, file, progress=progress))
    text = f"Downloaded {key} to {file} ({decimal(info.size_bytes)})."
    # With /dev/stdout as the file, a summary would become part of the content.
    _report(text, {**_plain(info), "file": file}, quiet=quiet or _is_standard_output(file), as_json=as_json)


@app.command("list", short_help="List objects.")
def list_objects(
    prefix: Annotated[
        str,
        Argument(
            help="Only keys that start with this text.",
            metavar="PREFIX",
        ),
    ] = "",
    limit: Annotated[int | None, Option("--limit", min=1, help="List at most N objects.", metavar="N")] = None,
    as_json: Json = False,
) -> None:
    """List objects with their sizes and ages, sorted by key."""
    found = _run(lambda objects: objects.list(prefix, limit=limit))
    if as_json:
        terminal.print_json([_plain(info) for info in found])
    elif not found:
        terminal.out.print(visible(f"No key starts with {prefix!r}.") if prefix else "The object store is empty.")
    else:
        now = datetime.now(UTC)
        rows: list[list[str | Text]] = [
            [decimal(info.size_bytes), terminal.between(info.modified_at, now), Text(visible(info.key))]
            for info in found
        ]
        terminal.print_table(["size", "modified", "key"], rows, right=["size"], whole=["key"])


@app.command("delete", short_help="Delete objects.")
def delete(
    keys: Annotated[list[str], Argument(help="The keys of the objects.", metavar="KEY…")],
    as_json: Json = False,
) -> None:
    """Delete objects. A missing object causes a warning, but is not an error."""

    async def work(objects: Objects) -> list[str]:
        deleted = []
        for key in dict.fromkeys(map(check_key, keys)):
            existed = await objects.stat(key) is not None
            await objects.delete(key)
            if existed:
                deleted.append(key)
            else:
                messages.warn(f"There is no object {key!r}.", as_json=as_json)
        return deleted

    _report_deleted(_run(work), as_json=as_json)


@app.command("url", short_help="Print a presigned URL that downloads an object.")
def url(
    key: Key,
    expires_s: Annotated[
        float, duration_option("--expires", help="The URL's lifetime.", low=1, high=EXPIRES_S_MAX)
    ] = GET_S,
    as_json: Json = False,
) -> None:
    """Print a presigned URL with which anyone can download an object until it expires."""
    signed = _run(lambda objects: objects.url(key, expires_s=int(expires_s)))
    _report(signed, {"key": key, "url": signed}, quiet=False, as_json=as_json)


@app.command("sweep", short_help="Delete the temporary objects that sessions have left behind.")
def sweep(
    older_than_s: Annotated[
        float, duration_option("--older-than", help="Keep newer objects, which sessions or viewers may need.")
    ] = ABANDONED_AFTER_S,
    as_json: Json = False,
) -> None:
    """Delete old unverified outputs and replaced HLS or DASH segments. Workers also do this by themselves."""
    _report_deleted(_run(lambda objects: objects.sweep(older_than_s=older_than_s)), as_json=as_json)


def _run[T](work: Callable[[Objects], Awaitable[T]]) -> T:
    """Runs `work`. A signal cancels it, so that it removes its partial upload or file."""
    settings = read_settings()

    async def main() -> T:
        objects = Objects(lambda: settings)
        task = asyncio.ensure_future(work(objects))
        on_signals(task.cancel)  # type: ignore[arg-type]
        try:
            return await task
        finally:
            await objects.stop()

    try:
        return asyncio.run(main())
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None


def _standard_input() -> Source:
    descriptor = sys.stdin.fileno()
    if stat.S_ISREG(os.fstat(descriptor).st_mode):
        return sys.stdin.buffer

    def read() -> bytes | None:
        return streams.read_within(descriptor, CHUNK_BYTES, INPUT_POLL_S)

    async def chunks() -> AsyncIterator[bytes]:
        while (chunk := await asyncio.to_thread(read)) != b"":
            if chunk is not None:
                yield chunk

    return chunks()


def _is_standard_output(file: str) -> bool:
    try:
        return os.path.samestat(os.stat(file), os.fstat(sys.stdout.fileno()))
    except OSError:
        return False


@contextlib.contextmanager
def _progress_bar(key: str, *, hidden: bool) -> Iterator[Progress | None]:
    """Shows a bar on standard error during the block, if that is a terminal."""
    if hidden or not sys.stderr.isatty():
        yield None
        return
    console = Console(stderr=True)
    name = Column(no_wrap=True, overflow="ellipsis", max_width=max(8, console.width // 4))
    columns = (
        bars.TextColumn("{task.description}", markup=False, table_column=name),
        bars.BarColumn(bar_width=None),
        bars.TaskProgressColumn(),
        bars.DownloadColumn(table_column=Column(no_wrap=True)),
        bars.TransferSpeedColumn(table_column=Column(no_wrap=True)),
        bars.TimeRemainingColumn(table_column=Column(no_wrap=True)),
    )
    with bars.Progress(*columns, console=console, transient=True, redirect_stdout=False) as bar:
        task = bar.add_task(visible(posixpath.basename(key)), total=None)
        yield lambda done, total: bar.update(task, completed=done, total=total)


def _plain(info: ObjectInfo) -> dict[str, Any]:
    modified_at = None if info.modified_at is None else info.modified_at.isoformat()
    typed = {} if info.content_type is None else {"content_type": info.content_type}
    return {"key": info.key, "size_bytes": info.size_bytes, "modified_at": modified_at, **typed}


def _report(text: str, value: object, *, quiet: bool, as_json: bool) -> None:
    if as_json:
        terminal.print_json(value)
    elif not quiet:
        terminal.write(visible(text) + "\n")


def _report_deleted(keys: Sequence[str], *, as_json: bool) -> None:
    text = "Deleted 1 object." if len(keys) == 1 else f"Deleted {len(keys):,} objects."
    _report(text, {"deleted": keys}, quiet=False, as_json=as_json)
