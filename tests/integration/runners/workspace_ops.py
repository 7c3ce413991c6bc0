"""Fixtures that run a `WorkspaceSession` in a real container, with an object store and without a gateway.

workspaces        opens workspaces in each runtime in turn
file_workspaces   the same in bubblewrap only, for ops that do not depend on the runtime
"""

import asyncio
import contextlib
import hashlib
import json
from dataclasses import replace

import pytest

from rota.io.tree import remove_tree
from rota.runners import ops
from rota.runners.agent.io.sessions.quota import DiskLedger
from rota.runners.agent.io.sessions.transfers import Transfers
from rota.runners.agent.io.sessions.workspace import WorkspaceLimits, WorkspaceSession
from rota.runners.codes import JobType
from rota.runners.frames import PAYLOAD_BYTES_MAX
from rota.runners.messages import OpError
from rota.runners.workspaces.io.detect import detect_runtime
from rota.runners.workspaces.runtime import ContainerLimits
from rota.settings.loading import load
from tests.integration.object_servers import folder_store
from tests.workspace_image import RUNTIMES, configure_client, environ_for

MIB = 1 << 20
LIMIT_S = 120
LIMITS = WorkspaceLimits(ContainerLimits(pids=256, memory_bytes=1024 * MIB, cpus=1), 64 * MIB, 256 * MIB)
_probed = {}


class OpenWorkspace:
    """One session. Results are returned as they would be sent."""

    def __init__(self, session, folder, store):
        self.session, self.folder, self.store = session, folder, store
        self.progress = []
        self.cancelled = asyncio.Event()

    async def reply(self, op, *, timeout_s=LIMIT_S, **args):
        return await self.session.run(
            op,
            args,
            timeout_s=timeout_s,
            progress=lambda *args: self.progress.append(args[:2]),
            cancelled=self.cancelled,
        )

    async def ok(self, op, **args):
        reply = await self.reply(op, **args)
        assert not isinstance(reply, OpError), reply
        encoded = json.dumps(ops.plain(reply), ensure_ascii=False, separators=(",", ":")).encode()
        assert len(encoded) < PAYLOAD_BYTES_MAX
        assert ops.result_of(JobType.REMOTION, op, json.loads(encoded)) == reply
        return json.loads(encoded)

    async def fails(self, op, code, **args):
        reply = await self.reply(op, **args)
        assert isinstance(reply, OpError) and reply.code == code, (args, reply)
        assert str(self.folder) not in reply.message
        return reply

    async def write(self, path, text):
        return await self.ok("writeFile", path=path, content=text, encoding="utf8")

    async def read(self, path):
        return (await self.ok("readFile", path=path, maxBytes=MIB))["content"]

    async def paths(self, **args):
        return [entry["path"] for entry in (await self.ok("listFiles", **args))["entries"]]

    async def script(self, text, name="build"):
        """Makes a shell script the only one of package.json, and returns the arguments of the exec that runs it."""
        await self.write("script.sh", text)
        await self.write("package.json", json.dumps({"scripts": {name: "sh script.sh"}}))
        return {"command": "npm", "args": ["run", name], "timeoutSec": LIMIT_S}

    async def entry(self, path, content):
        """Stores an object, and returns its entry for a manifest."""
        digest = hashlib.sha256(content).hexdigest()
        await self.store.write(digest, content)
        return {"path": path, "sha256": digest, "url": await self.store.mint_get(digest)}


class Workspaces:
    """Opens sessions that share one disk quota."""

    def __init__(self, root, runtime, store):
        self.root, self.runtime, self.store = root, runtime, store
        self.transfers, self.ledger, self.opened = Transfers(), DiskLedger(), []

    def start(self, spec=None, *, root=None, **limits):
        folder = (root or self.root) / f"workspace-{len(self.opened)}"
        folder.mkdir(0o700)
        session = WorkspaceSession(
            folder, self.runtime, replace(LIMITS, **limits), self.transfers, spec=spec or {}, ledger=self.ledger
        )
        self.opened.append(OpenWorkspace(session, folder, self.store))
        return self.opened[-1]

    async def open(self, spec=None, **limits):
        workspace = self.start(spec, **limits)
        assert (await workspace.ok("status"))["workspaceReady"]
        return workspace


@contextlib.asynccontextmanager
async def _workspaces(name, tmp_path, monkeypatch):
    environ = await asyncio.to_thread(environ_for, name)
    configure_client(environ, monkeypatch)
    if name not in _probed:
        _probed[name] = await detect_runtime(load(environ=environ, folder=tmp_path), scratch=tmp_path)
    assert _probed[name].runtime is not None, _probed[name].missing
    async with folder_store(tmp_path / "store") as store:
        made = Workspaces(tmp_path, _probed[name].runtime, store)
        try:
            yield made
        finally:
            for workspace in made.opened:
                await workspace.session.close()
                remove_tree(workspace.folder)
            await made.transfers.close()


@pytest.fixture(params=RUNTIMES)
async def workspaces(request, tmp_path, monkeypatch):
    async with _workspaces(request.param, tmp_path, monkeypatch) as made:
        yield made


@pytest.fixture
async def file_workspaces(tmp_path, monkeypatch):
    async with _workspaces("bubblewrap", tmp_path, monkeypatch) as made:
        yield made
