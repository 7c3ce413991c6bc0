"""Implements the ops of a workspace session on a runner. See docs/protocol/workspace-ops.md.

The runner validates every op itself. It reads and writes the workspace's files from outside the container, and only
commands run inside. An op returns a result or an `OpError`; an exception indicates a bug.
"""

import asyncio
import hashlib
import mimetypes
import stat
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from rota.io import timeouts
from rota.model.failure_classes import was_interrupted
from rota.runners import ops
from rota.runners.agent.io.sessions.batch_publish import BatchPublish
from rota.runners.agent.io.sessions.commands import OnProgress
from rota.runners.agent.io.sessions.dispatch import OpDispatcher, in_thread
from rota.runners.agent.io.sessions.file_ops import byte_progress, publish_file, read_file
from rota.runners.agent.io.sessions.hard_links import HardLinks
from rota.runners.agent.io.sessions.quota import DiskLedger
from rota.runners.agent.io.sessions.transfers import OnBytes, Transfers
from rota.runners.agent.io.sessions.workspace_archives import apply_changes, save_changes
from rota.runners.agent.io.sessions.workspace_changes import CommandChanges
from rota.runners.agent.io.sessions.workspace_command import WorkspaceCommand
from rota.runners.agent.io.sessions.workspace_container import WorkspaceContainer
from rota.runners.agent.io.sessions.workspace_downloads import Downloads
from rota.runners.agent.io.sessions.workspace_files import WorkspaceFiles
from rota.runners.agent.io.sessions.workspace_quota import WorkspaceQuota
from rota.runners.codes import JobType, OpCode
from rota.runners.failures import OpFailure
from rota.runners.inline import CONTENT_BYTES_MAX, decoded_file, json_bytes
from rota.runners.messages import JsonObject, Part
from rota.runners.workspaces.allowlist import exec_argv, render_argv
from rota.runners.workspaces.command_output import text_of
from rota.runners.workspaces.links import redirection
from rota.runners.workspaces.paths import as_operand, check_fields, invalid_path, names_root, workspace_path
from rota.runners.workspaces.runtime import CommandExit, ContainerLimits, Runtime

STOP_SLACK_S: Final = 4.0
"""The time after an op's timeout in which its command is killed and its answer is made. The executor waits longer."""
_TEXT_FIELDS: Final = frozendict(
    {"url": "url", "putUrl": "put_url", "contentType": "content_type", "encoding": "encoding"}
)
"""The fields that are not paths, commands or content, and their attributes. The others have rules of their own."""


@dataclass(frozen=True, slots=True)
class WorkspaceLimits:
    """The resource limits of one workspace.

    Attributes:
        container: The limits of its commands.
        output_bytes_max: The size limit for each published object.
        session_bytes_max: The disk space that its files may use, together with those of the other sessions.
        floor_bytes: The free disk space below which the runner accepts no work.
    """

    container: ContainerLimits
    output_bytes_max: int
    session_bytes_max: int
    floor_bytes: int = 0


class WorkspaceSession(OpDispatcher):
    """Executes the ops of one workspace, one at a time. Creating it starts the container, so do that in the event loop.

    Args:
        folder: The session's own folder, initially empty.
        runtime: Starts the container.
        limits: The session's resource limits.
        transfers: Downloads and uploads through presigned URLs.
        spec: The job's spec, which names the template.
        ledger: The disk usage of the sessions that share the quota. By default, the session has the quota to itself.
    """

    def __init__(
        self,
        folder: Path,
        runtime: Runtime,
        limits: WorkspaceLimits,
        transfers: Transfers,
        *,
        spec: JsonObject,
        ledger: DiskLedger | None = None,
    ) -> None:
        super().__init__(JobType.REMOTION)
        self._folder, self._limits, self._transfers = folder, limits, transfers
        self._quota = WorkspaceQuota(
            folder, ledger or DiskLedger(), bytes_max=limits.session_bytes_max, floor_bytes=limits.floor_bytes
        )
        self._files = WorkspaceFiles(folder, self._quota)
        self._changes = CommandChanges(folder)
        self._downloads = Downloads(self._files, transfers)
        self._container = WorkspaceContainer(self._files, runtime, limits.container, spec)

    def _slack_s(self, args: Part) -> float:
        return STOP_SLACK_S if isinstance(args, ops.ExecArgs | ops.RenderArgs) else 0.0

    async def _release(self) -> None:
        self._quota.close()
        await self._container.close()

    async def _dispatch(self, args: Part, op: str, timeout_s: float, progress: OnProgress) -> Part:
        if op == "close":
            return ops.Nothing()
        if op == "status":
            return await self._status()
        if op not in ("saveChanges", "publish"):  # an engine repeats a render's failed upload before it saves
            self._changes.forget()
        check_fields({name: getattr(args, attribute, None) for name, attribute in _TEXT_FIELDS.items()})
        with timeouts.running_clock() as elapsed_s:
            await self._container.opened()
            async with self._quota.op():
                if isinstance(args, ops.ExecArgs | ops.RenderArgs):
                    await in_thread(self._changes.begin)
                match args:
                    case ops.ExecArgs():
                        return await self._exec(args, timeout_s - elapsed_s(), progress)
                    case ops.RenderArgs():
                        return await self._render(args, timeout_s - elapsed_s(), progress)
                    case ops.SaveChangesArgs():
                        on_bytes = byte_progress(progress)
                        return await save_changes(args, self._changes, self._files, self._transfers, on_bytes)
                    case ops.ApplyChangesArgs():
                        return await apply_changes(args, self._files, self._transfers, byte_progress(progress))
                    case _:
                        return await self._file_op(args, progress)

    async def _file_op(self, args: Part, progress: OnProgress) -> Part:
        match args:
            case ops.WriteFileArgs():
                return await in_thread(lambda _: self._write(args))
            case ops.ReadArgs():
                return await asyncio.to_thread(self._read, args)
            case ops.ListFilesArgs():
                name = None if names_root(args.path) else workspace_path(args.path or "")
                return await in_thread(partial(self._files.list, name, args.depth))
            case ops.PathArgs():
                name = await asyncio.to_thread(self._files.resolve, args.path, follow_last=False)
                deleted = await in_thread(partial(self._files.delete, name))
                return ops.DeletePathResult(deleted=deleted, resolved_path=redirection(args.path, name))
            case ops.StageArgs():
                return await self._downloads.stage(args, progress)
            case ops.HydrateArgs():
                return await self._downloads.hydrate(args, progress)
            case ops.PublishFilesArgs():
                for file in args.files:
                    check_fields({"putUrl": file.put_url, "contentType": file.content_type})
                return await BatchPublish(args, partial(self._publish, links=HardLinks(self._folder)), progress).run()
            case _:
                assert isinstance(args, ops.PublishArgs)
                return await self._publish(args, byte_progress(progress))

    def _write(self, args: ops.WriteFileArgs) -> Part:
        name, content = self._files.resolve(args.path), decoded_file(args.content, args.encoding)
        self._files.write(name, content)
        sha256 = hashlib.sha256(content).hexdigest()
        return ops.TransferResult(bytes=len(content), sha256=sha256, resolved_path=redirection(args.path, name))

    def _read(self, args: ops.ReadArgs) -> Part:
        resolved = replace(args, path=as_operand(self._files.resolve(args.path)))
        read = read_file(self._folder, resolved, HardLinks(self._folder))
        if json_bytes(read.content) > CONTENT_BYTES_MAX:
            raise OpFailure(
                OpCode.FILE_TOO_LARGE,
                f"{args.path[:200]!r} has {read.bytes:,} bytes, which exceed the 4 MiB of a result when encoded: "
                "publish it, and read the object.",
            )
        return ops.ReadFileResult(content=read.content, encoding=read.encoding, bytes=read.bytes, truncated=False)

    async def _publish(
        self, args: ops.PublishArgs, on_bytes: OnBytes, links: HardLinks | None = None
    ) -> ops.TransferResult:
        name = await asyncio.to_thread(self._files.resolve, args.path)
        return await publish_file(
            self._folder,
            replace(args, path=as_operand(name)),
            transfers=self._transfers,
            output_bytes_max=self._limits.output_bytes_max,
            on_bytes=on_bytes,
            links=links or HardLinks(self._folder),
        )

    async def _status(self) -> Part:
        ready, processes = True, 0
        try:
            await self._container.opened()
            async with self._container.running() as container:
                processes = await container.processes()
        except OpFailure as failure:
            if failure.error.code != OpCode.CONTAINER_UNAVAILABLE:
                raise
            ready = False
        await in_thread(self._quota.measure)
        return ops.StatusResult(workspace_ready=ready, disk_used_bytes=self._quota.used, open_processes=processes)

    async def _exec(self, args: ops.ExecArgs, timeout_s: float, progress: OnProgress) -> Part:
        argv = exec_argv(args.command, args.args)
        command = WorkspaceCommand(self._container, self._files, progress)
        ended = await command.run(argv, min(timeout_s, args.timeout_sec or timeout_s))
        stdout, stderr = command.output.stdout, command.output.stderr
        return ops.ExecResult(
            exit_code=ended.exit_code,
            duration_ms=ended.duration_ms,
            limit=ended.limit,
            stdout=text_of(stdout),
            stdout_truncated=stdout.omitted > 0,
            stderr=text_of(stderr),
            stderr_truncated=stderr.omitted > 0,
            truncated=stdout.omitted + stderr.omitted > 0,
            changed=await in_thread(self._changes.exist),
        )

    async def _render(self, args: ops.RenderArgs, timeout_s: float, progress: OnProgress) -> Part:
        argv = render_argv(args.composition_id, args.output_name, args.args)
        self._transfers.check_url(args.put_url, OpCode.PUBLISH_FAILED)
        name = await in_thread(lambda _: self._clear_output(args.output_name))
        command = WorkspaceCommand(self._container, self._files, progress)
        ended = await command.run(argv, timeout_s)
        status = await in_thread(lambda _: self._files.status_of(self._files.resolve(args.output_name)))
        if ended.exit_code != 0 or status is None or status.st_size == 0:
            # A later `publish` must not mistake a partial file for the render.
            await in_thread(partial(self._files.delete, name))
            # The engine takes a failure that is not retryable for the composition's fault, and ends the calling job.
            retryable = ended.limit is not None or was_interrupted(ended.exit_code)
            message = self._describe(ended, name) + command.output.summary()
            raise OpFailure(OpCode.RENDER_FAILED, message, retryable=retryable)
        if await asyncio.to_thread(self._files.resolve, args.output_name) == name:
            self._changes.output = name
        content_type = args.content_type or mimetypes.guess_type(name)[0] or "application/octet-stream"
        published = await self._publish(
            ops.PublishArgs(
                path=args.output_name,
                put_url=args.put_url,
                max_bytes=self._limits.output_bytes_max,
                content_type=content_type,
            ),
            lambda count, _: progress(1.0, f"{count:,} bytes uploaded"),
        )
        return ops.RenderResult(bytes=published.bytes, sha256=published.sha256, duration_ms=ended.duration_ms)

    def _clear_output(self, path: str) -> str:
        """Removes an earlier output, or a link to one, so that it is not published again. Returns its real name."""
        name = self._files.resolve(path, follow_last=False)
        status = self._files.status_of(self._files.resolve(name))
        if status is not None and not stat.S_ISREG(status.st_mode):
            raise invalid_path(name, "it is not a regular file. Delete it first")
        self._files.delete(name, lambda: None)
        self._files.make_parents(name)
        return name

    def _describe(self, ended: CommandExit, name: str) -> str:
        limits = self._limits.container
        reached = {
            None: "",
            "pids": f" It reached the limit of {limits.pids:,} processes (runner_pids).",
            "memory": f" It reached the memory limit of {limits.memory_bytes >> 20:,} MiB (runner_memory_mib).",
        }[ended.limit]
        if ended.exit_code == 0:
            return f"The render script wrote nothing to {name[:200]!r}.{reached}"
        return f"The render script ended with exit code {ended.exit_code}.{reached}"
