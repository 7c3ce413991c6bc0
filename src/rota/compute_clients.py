"""The methods of `App` that run commands on exec servers and open sessions on runners, outside any job."""

from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Any, TypeVar, Unpack
from uuid import uuid4

from rota.declarations import Declarations
from rota.errors import SettingsError
from rota.interfaces.compute import PolicyFunction
from rota.reflection.lazy_attribute import lazy_attribute
from rota.reflection.lazy_types import lazy_type
from rota.settings import Settings

if TYPE_CHECKING:
    from rota.interfaces.commands import Args, Completed, ExecServers, Options, Run, Stdin
    from rota.interfaces.sessions import Session, SessionOptions, Sessions
    from rota.interfaces.sessions import Target as RunnerTarget
    from rota.interfaces.workspaces import Workspace, WorkspaceOptions
    from rota.io.loop_local import LoopLocal
else:
    Args = lazy_type("rota.interfaces.commands", "Args")
    Completed = lazy_type("rota.interfaces.commands", "Completed")
    ExecServers = lazy_type("rota.interfaces.commands", "ExecServers")
    Options = lazy_type("rota.interfaces.commands", "Options")
    Run = lazy_type("rota.interfaces.commands", "Run")
    RunnerTarget = lazy_type("rota.interfaces.sessions", "Target")
    Session = lazy_type("rota.interfaces.sessions", "Session")
    SessionOptions = lazy_type("rota.interfaces.sessions", "SessionOptions")
    Sessions = lazy_type("rota.interfaces.sessions", "Sessions")
    Stdin = lazy_type("rota.interfaces.commands", "Stdin")
    Workspace = lazy_type("rota.interfaces.workspaces", "Workspace")
    WorkspaceOptions = lazy_type("rota.interfaces.workspaces", "WorkspaceOptions")

Policy = TypeVar("Policy", bound=PolicyFunction)


class ComputeClients(Declarations):
    """An app's clients for exec servers and runners. Each event loop gets its own, on first use."""

    def __init__(self, flags: Mapping[str, Any], settings: Settings | None) -> None:
        super().__init__(flags, settings)
        self._exec_servers: ExecServers | None = None
        self._sessions: Sessions | None = None
        self._compute_policy: PolicyFunction | None = None

    # Commands on exec servers

    @property
    def exec_servers(self) -> "ExecServers":
        """The client for the exec servers, in the running event loop. It connects on first use.

        Raises:
            SettingsError: The setting `exec_addresses` is missing or invalid.
        """
        return self._own_exec_servers.get() if self._exec_servers is None else self._exec_servers

    @lazy_attribute
    def _own_exec_servers(self) -> "LoopLocal[ExecServers]":
        from rota.io.loop_local import LoopLocal

        return LoopLocal(self._new_exec_servers)

    def _new_exec_servers(self) -> "ExecServers":
        from rota.slots.client.io.from_settings import client_of

        return client_of(self.settings)

    def use_exec_servers(self, servers: "ExecServers | None") -> "ExecServers | None":
        """Replaces the client for the exec servers, for example with a fake in tests.

        Args:
            servers: The replacement. None restores the exec servers of the settings.

        Returns:
            The previous replacement, or None.
        """
        previous, self._exec_servers = self._exec_servers, servers
        return previous

    def exec(
        self, service: str, args: "Args" = (), *, stdin: "Stdin | None" = None, **options: "Unpack[Options]"
    ) -> "AbstractAsyncContextManager[Run]":
        """Runs a declared command on an exec server, outside any job. The arguments are those of `Context.exec`."""
        from rota.interfaces.commands import call_of

        return self.exec_servers.exec(call_of(service, args, stdin, **options))

    async def run(
        self, service: str, args: "Args" = (), *, input: "Stdin | None" = None, **options: "Unpack[Options]"
    ) -> "Completed":
        """Runs a command on an exec server and collects its output in memory, outside any job.

        The arguments are those of `Context.run`. For example: `(await app.run("ocr", input=page)).output`.
        """
        from rota.interfaces.commands import call_of
        from rota.io.run_command import run_buffered

        return await run_buffered(self.exec_servers, call_of(service, args, input, **options))

    # Sessions on runners

    @property
    def sessions(self) -> "Sessions":
        """The client that opens sessions on runners, in the running event loop. It connects to the gateway on first
        use.

        Raises:
            GatewayAbsent: No gateway is set.
            SettingsError: A gateway or object store setting is invalid.
        """
        return self._own_sessions.get() if self._sessions is None else self._sessions

    @lazy_attribute
    def _own_sessions(self) -> "LoopLocal[Sessions]":
        from rota.io.loop_local import LoopLocal

        return LoopLocal(self._new_sessions)

    def _new_sessions(self) -> "Sessions":
        if self.settings.compute_mode != "runners":
            from rota.runners.local.io.from_settings import local_sessions_of

            return local_sessions_of(self.settings, lambda: self._compute_policy)
        from rota.runners.client.io.from_settings import engine_of

        engine = engine_of(self.settings)
        engine.use_policy(lambda: self._compute_policy)
        return engine

    def compute_policy(self, function: Policy) -> Policy:
        """Registers the function that returns a tenant's `ComputePolicy`. Use it as a decorator.

        The function is called with the tenant's name each time a session opens, also one that replaces a lost
        workspace. It may be async; a plain function runs in a thread. Registering another function replaces it.

        Raises:
            SettingsError: The argument is not a function.
        """
        if not callable(function):
            raise SettingsError(f"app.compute_policy takes a function that returns a ComputePolicy, not {function!r}.")
        self._compute_policy = function
        return function

    def use_sessions(self, sessions: "Sessions | None") -> "Sessions | None":
        """Replaces the client that opens sessions, for example with a fake in tests.

        Args:
            sessions: The replacement. None restores the gateway of the settings.

        Returns:
            The previous replacement, or None.
        """
        previous, self._sessions = self._sessions, sessions
        return previous

    def session(
        self,
        job_type: str,
        *,
        target: "RunnerTarget | None" = None,
        tenant: str | None = None,
        execution_id: str | None = None,
        **options: "Unpack[SessionOptions]",
    ) -> "AbstractAsyncContextManager[Session]":
        """Opens a session on a runner, outside any job.

        No job supervises this session: if the program dies, the session ends when its idle timeout passes, or after 30
        seconds if another session waits for its execution.

        Args:
            job_type: The type of the session, as for `Context.session`.
            target: Whose runners may take the session, as for `Context.session`.
            tenant: The organisation that the session is for.
            execution_id: The workflow execution that the session belongs to. An execution can have one open session at
                a time. By default the session gets a new execution.
            **options: The options of `Context.session`.
        """
        from rota.interfaces.opening import session_request

        return self.sessions.session(
            session_request(job_type, target, tenant, execution_id=execution_id or str(uuid4()), **options)
        )

    def workspace(
        self,
        *,
        project: str | None = None,
        template: str = "canvas",
        template_version: str | None = None,
        target: "RunnerTarget | None" = None,
        tenant: str | None = None,
        execution_id: str | None = None,
        keep_journal: bool = False,
        **options: "Unpack[WorkspaceOptions]",
    ) -> "AbstractAsyncContextManager[Workspace]":
        """Opens a workspace on a runner, outside any job. As with `session`, no job supervises it.

        Args:
            project: The project under whose prefix the journal is stored. It defaults to the tenant.
            template: The name of the project template, as for `Context.workspace`.
            template_version: The version that the template must have.
            target: Whose runners may take the workspace, as for `Context.session`.
            tenant: The organisation that the workspace is for.
            execution_id: The workflow execution that the workspace belongs to. By default it gets a new execution.
            keep_journal: Keeps the journal after the block, so that a later block with the same `project` and
                `execution_id` starts with the same files, also in another process.
            **options: The options of `Context.workspace`.
        """
        from rota.interfaces.opening import enter_workspace, session_request
        from rota.interfaces.workspaces import WORKSPACE_JOB_TYPE

        # A new iteration keeps a restarted program from getting the ended job of its earlier workspace.
        request = session_request(
            WORKSPACE_JOB_TYPE, target, tenant, execution_id=execution_id or str(uuid4()), iteration=uuid4().hex,
            **options,
        )  # fmt: skip
        return enter_workspace(
            self.sessions, request, project=project, template=template, template_version=template_version,
            keep_journal=keep_journal,
        )  # fmt: skip
