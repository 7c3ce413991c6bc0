"""Fixtures that run each test in every real container runtime."""

import pytest

from rota.runners.workspaces.io import supervisor
from tests.integration.runners.containers.runtimes import RUNTIMES, runtime_named, sandbox_of
from tests.workspace_image import configure_client, environ_for


@pytest.fixture(params=RUNTIMES)
async def runtime(request, tmp_path, monkeypatch):
    monkeypatch.setattr(supervisor, "ANSWER_TIMEOUT_S", 60)  # A loaded machine must not look like a hung container.
    if request.param == "docker":
        configure_client(environ_for("docker"), monkeypatch)
    return await runtime_named(request.param, tmp_path)


@pytest.fixture
async def sandbox(runtime, tmp_path):
    async with sandbox_of(runtime, tmp_path / "session, with blanks") as started:
        yield started
