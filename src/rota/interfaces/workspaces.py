"""The interface of workspaces: the options, results and protocol that handlers use through `ctx.workspace`.

`rota.runners.client` implements it. See docs/guide/workspaces.md.
"""

import builtins
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Final, Protocol, runtime_checkable

from rota.interfaces.command_owners import JobRecords, Owners
from rota.interfaces.sessions import (
    READ_BYTES_MAX,
    CommandProgress,
    OpResult,
    Published,
    RunnerOptions,
    SessionRequest,
    Transferred,
    WorkspaceEntry,
)

WORKSPACE_JOB_TYPE: Final = "remotion.workspace-session"


class WorkspaceOptions(RunnerOptions, total=False):
    """The optional keyword arguments of `ctx.workspace` and `App.workspace`."""

    on_progress: Callable[[CommandProgress], object] | None
    """A plain function that receives a `CommandProgress` about once a second during `exec` and `render`."""
    journal_commands: bool
    """With `False`, a rebuild restores only writes, stages and deletes, and not what `exec` and `render` changed. It
    then also works on runners that cannot report those changes."""


@dataclass(frozen=True, slots=True)
class WorkspaceRequest:
    """A request to open the workspace of an execution.

    Attributes:
        session: The session that holds the workspace. Each replacement of a lost session is opened like it.
        project: The project under whose prefix the journal is stored.
        template: The name of the template in the runtime image.
        template_version: The version that the template must have, or `None` for any.
        keep_journal: Whether the execution continues after the block, so that a later block can restore the files.
        queue: Given if the execution is a job. Returns the ID of the job's database and schema, whose workers and
            gateways delete the journal when the job has ended.
        owners: Given if the execution is a job. Tells whose work a command is, and whether that has failed.
        records: Given with `queue`. What the database keeps about the job.
    """

    session: SessionRequest
    project: str
    template: str = "canvas"
    template_version: str | None = None
    keep_journal: bool = False
    queue: Callable[[], Awaitable[str]] | None = None
    owners: Owners | None = None
    records: JobRecords | None = None


@dataclass(frozen=True, slots=True)
class ExecDone(OpResult):
    """The result of `Workspace.exec`. The text comes from the workspace's code, so treat it as untrusted input.

    Attributes:
        exit_code: The exit status of the command.
        stdout: What the command wrote to stdout. Invalid UTF-8 is replaced with U+FFFD.
        stderr: The same for stderr.
        duration_s: How long the command ran, in seconds.
        stdout_truncated: Whether part of `stdout` is missing.
        stderr_truncated: Whether part of `stderr` is missing.
        limit: `pids` or `memory` if the container reached that limit while the command ran.
    """

    exit_code: int
    stdout: str
    stderr: str
    duration_s: float
    stdout_truncated: bool = False
    stderr_truncated: bool = False
    limit: str | None = None


@dataclass(frozen=True, slots=True)
class WorkspaceStatus(OpResult):
    """The result of `Workspace.status`.

    Attributes:
        ready: Whether the workspace can run commands.
        disk_used_bytes: The disk space that its files use.
        open_processes: The number of processes that its commands have left running.
    """

    ready: bool
    disk_used_bytes: int
    open_processes: int


@dataclass(frozen=True, slots=True)
class Recovery:
    """One rebuild of a workspace after its session was lost.

    Attributes:
        op: The op that was interrupted and then retried.
        reason: Why the session was lost.
        files: The number of files restored from the journal.
        duration_s: The seconds from detecting the loss until the new workspace was ready.
    """

    op: str
    reason: str
    files: int
    duration_s: float


class Workspace(Protocol):
    """A copy of a project template in a container without network access. All paths are relative to its root.

    Changes, including those of commands, are recorded in a journal. If the runner is lost, the workspace is rebuilt
    from the journal on another runner and the interrupted op is retried once. The changes of commands are undone if
    their step or try fails. Ops run one at a time, and can raise the errors listed at `Session`.
    """

    @property
    def id(self) -> str:
        """The ID of the current session. It changes when the workspace is rebuilt."""
        ...

    @property
    def job_id(self) -> str:
        """The ID of the current session's runner job."""
        ...

    @property
    def from_runner(self) -> bool:
        """Whether a runner holds the workspace, as opposed to this machine. A cache should not store its results."""
        ...

    @property
    def recoveries(self) -> Sequence[Recovery]:
        """The rebuilds of this workspace so far, oldest first."""
        ...

    def write(self, path: str, content: str | bytes) -> Coroutine[Any, Any, Transferred]:
        """Creates or replaces a file, and creates its folders. Text is stored as UTF-8."""
        ...

    def write_folder(
        self, path: str, *, source: str | os.PathLike[str], exclude: Sequence[str] = ()
    ) -> Coroutine[Any, Any, builtins.list[str]]:
        """Writes every file below a local folder like `write`, and returns their paths in the workspace.

        Other files in the workspace stay. Permissions and empty folders are not copied, and a symbolic link is copied
        as what it leads to. All names and links are checked before the first file is written.

        Args:
            path: The folder in the workspace, or `.` for its root.
            source: The folder on this machine.
            exclude: Shell patterns for the names or relative paths to leave out, such as `[".*", "node_modules"]`.

        Raises:
            ValueError: The folder has a special file, or a link that is broken, circular or leads out of it.
            OSError: The folder or one of its files cannot be read.
        """
        ...

    def read(self, path: str, *, bytes_max: int = READ_BYTES_MAX) -> Coroutine[Any, Any, bytes]:
        """Returns a whole file of up to 4 MiB, or raises `OpFailed` (`file_too_large`). Use `stream` for more."""
        ...

    def stream(self, path: str) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        """Reads a large file in chunks: `async with ws.stream(path) as chunks: async for chunk in chunks: …`.

        The content is not verified. It passes through a staging object, which is deleted when the block ends.
        """
        ...

    def list(self, path: str = ".", *, depth: int | None = None) -> Coroutine[Any, Any, builtins.list[WorkspaceEntry]]:
        """Returns the entries below a folder, sorted by path. `depth=1` lists only its own entries."""
        ...

    def delete(self, path: str) -> Coroutine[Any, Any, bool]:
        """Deletes a file, or a folder with everything in it. Returns whether the path existed."""
        ...

    def exec(
        self,
        command: str | Sequence[str],
        args: Sequence[str] = (),
        *,
        timeout_s: int | timedelta = 600,
        check: bool = False,
    ) -> Coroutine[Any, Any, ExecDone]:
        """Runs an allowed command in the container, such as `ws.exec("npm run typecheck")`.

        Args:
            command: `npm run` with `build`, `render`, `typecheck`, `compositions` or `lint`, or `npx remotion` with
                `render`, `still` or `compositions`. A string is split into words, but no shell interprets it.
            args: Further words of the command.
            timeout_s: The time limit in seconds.
            check: If true, a non-zero exit status raises `ProgramFailed`.

        Raises:
            OpFailed: The command is not allowed (`exec_not_allowed`), or it exceeded a limit (`timeout`, `disk_full`).
        """
        ...

    def status(self) -> Coroutine[Any, Any, WorkspaceStatus]:
        """Returns whether the workspace is ready, and what it uses."""
        ...

    def stage(
        self, path: str, *, source: str, sha256: str | None = None, bytes_max: int | None = None
    ) -> Coroutine[Any, Any, Transferred]:
        """Downloads an object into the workspace. See `Session.stage`."""
        ...

    def publish(
        self,
        path: str,
        *,
        to: str | None = None,
        expect: object = None,
        content_type: str | None = None,
        bytes_max: int | None = None,
    ) -> Coroutine[Any, Any, Published]:
        """Uploads a file, verifies it, and stores it at its final key. See `Session.publish`."""
        ...

    def publish_set(
        self, files: str | Iterable[str], *, to: str, expect: object = None
    ) -> Coroutine[Any, Any, dict[str, Published]]:
        """Uploads several files, verifies them together, and only then stores them. See `Session.publish_set`."""
        ...

    def render(
        self,
        composition: str,
        args: Sequence[str] = (),
        *,
        to: str | None = None,
        expect: object = None,
        output: str = "out/video.mp4",
        timeout_s: int | timedelta | None = None,
    ) -> Coroutine[Any, Any, Published]:
        """Renders a composition in the container, and publishes the result like `publish`.

        Args:
            composition: The ID of the composition.
            args: Flags for the template's `render` script, such as `--props={"title": "Hello"}`.
            to: The final key in the object store. Defaults to a unique key below `outputs/`.
            expect: A `rota.Media` that describes the expected output.
            output: The workspace file to render into. Its extension selects the format. Defaults to `out/video` with
                the media extension of `to`, or else `.mp4`.
            timeout_s: The time limit in seconds. Defaults to the session's `timeout_s`.

        Raises:
            OpFailed: The composition does not render (`render_failed`), or the render exceeded a limit.
            ObjectError: `to` is outside the `prefix`, or names another format than `output`.
            VerificationFailed: The output does not match the expectation. See `Session.publish` for the spec.
        """
        ...

    def close(self) -> Coroutine[Any, Any, None]:
        """Ends the session and removes its container. Leaving the `async with` block does the same. Safe to repeat."""
        ...


@runtime_checkable
class Workspaces(Protocol):
    """Opens workspaces. A replacement for the sessions needs this method only if handlers use `ctx.workspace`."""

    def workspace(self, request: WorkspaceRequest) -> AbstractAsyncContextManager[Workspace]:
        """Returns a context manager that opens the workspace and restores the files in its journal.

        Entering it raises the errors of `Sessions.session`.
        """
        ...
