"""Opens sessions on this machine: always, or only where no gateway is deployed."""

import contextlib
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager

from rota.errors import GatewayAbsent, NoRunner, OwnRunnerUnavailable
from rota.interfaces.sessions import Session, SessionRequest
from rota.interfaces.workspaces import Workspace, WorkspaceRequest
from rota.io.logs.log import get_logger
from rota.runners.client.io.client import Engine
from rota.runners.client.io.selector import Selector
from rota.runners.client.responses import ABSENT_S
from rota.runners.local.io.admission import Admission
from rota.runners.local.io.remote import RemoteEngine

log = get_logger("rota.engine")


class LocalSessions:
    """Implements `Sessions` and `Workspaces` on this machine.

    A session that the tenant's policy does not allow is refused, as it is on runners.

    Args:
        engine: An engine whose gateway is a `LocalGateway`.
        admission: That gateway's admission, which explains a wait.
        selector: Applies the tenant's policy.
        is_fallback: Whether this machine replaces absent runners, which the preference `runner-only` rules out.
    """

    def __init__(self, engine: Engine, admission: Admission, selector: Selector, *, is_fallback: bool) -> None:
        self._engine, self._admission, self._selector, self._is_fallback = engine, admission, selector, is_fallback

    def session(self, request: SessionRequest) -> AbstractAsyncContextManager[Session]:
        """See `Sessions.session`."""
        return self._open(request, self._engine.session(request))

    def workspace(self, request: WorkspaceRequest) -> AbstractAsyncContextManager[Workspace]:
        """See `Workspaces.workspace`."""
        return self._open(request.session, self._engine.workspace(request))

    async def stop(self) -> None:
        """Ends all sessions and removes their files. Safe to repeat."""
        await self._engine.stop()

    @contextlib.asynccontextmanager
    async def _open[T](self, request: SessionRequest, opening: AbstractAsyncContextManager[T]) -> AsyncIterator[T]:
        await self._check_policy(request)
        async with contextlib.AsyncExitStack() as stack:
            try:
                opened = await stack.enter_async_context(opening)
            except NoRunner as error:
                raise self._admission.explained(error, request.execution_id) from None
            yield opened

    async def _check_policy(self, request: SessionRequest) -> None:
        _, candidates = await self._selector.select(request)
        if self._is_fallback and any(candidate.runner_only for candidate in candidates):
            raise OwnRunnerUnavailable(
                f"The tenant {request.tenant!r} is runner-only, so its session does not run on this machine. Its "
                "runners need a gateway with ROTA_GATEWAY_TOKEN, and ROTA_GATEWAY_URL in this process.",
                after_s=ABSENT_S,
            )


class FallbackSessions:
    """Implements `Sessions` and `Workspaces` on runners, and on this machine while the gateway is absent.

    Every session tries the gateway first, so the first one after it has been enabled runs on a runner.

    Args:
        remote: The engine for the gateway.
        local: The sessions of this machine.
    """

    def __init__(self, remote: RemoteEngine, local: LocalSessions) -> None:
        self._remote, self._local = remote, local
        self._local_executions: list[str] = []
        self._falling_back = False

    def session(self, request: SessionRequest) -> AbstractAsyncContextManager[Session]:
        """See `Sessions.session`."""
        return self._open(request, lambda sessions: sessions.session(request))

    def workspace(self, request: WorkspaceRequest) -> AbstractAsyncContextManager[Workspace]:
        """See `Workspaces.workspace`."""
        return self._open(request.session, lambda sessions: sessions.workspace(request))

    async def stop(self) -> None:
        """Stops both kinds of sessions. Safe to repeat."""
        try:
            await self._remote.stop()
        finally:
            await self._local.stop()

    @contextlib.asynccontextmanager
    async def _open[T](
        self, request: SessionRequest, opening: Callable[[Engine | LocalSessions], AbstractAsyncContextManager[T]]
    ) -> AsyncIterator[T]:
        async with contextlib.AsyncExitStack() as stack:
            # The gateway cannot make a session wait for its execution's local one.
            if request.execution_id not in self._local_executions:
                try:
                    opened = await stack.enter_async_context(opening(await self._remote.get()))
                except GatewayAbsent as absent:
                    if not self._falling_back:
                        log.info("sessions run on this machine", reason=str(absent))
                    self._falling_back = True
                else:
                    self._falling_back = False
                    yield opened
                    return
            self._local_executions.append(request.execution_id)
            stack.callback(self._local_executions.remove, request.execution_id)
            yield await stack.enter_async_context(opening(self._local))
