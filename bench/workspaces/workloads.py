"""The timed workloads. Rota and its baseline take turns, so that a change in the machine's speed affects both."""

import asyncio
import hashlib
import json
import signal
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any, Final, Literal
from uuid import uuid4

import aiohttp

from bench.report import NotMeasured, Sample
from bench.workspaces import bare
from bench.workspaces.deployment import PROJECT, Deployment
from rota.interfaces.workspaces import Workspace
from rota.runners.journal.keys import JournalKeys

CONTENT: Final = "export const value = 1;\n" * 85
"""A source file of 2 kB."""
TRIVIAL_PACKAGE: Final = json.dumps({"name": "trivial", "scripts": {"lint": "true"}})
BUILD_SCRIPT: Final = "mkdir -p dist; now=$(date +%N); for n in $(seq 200); do printf %2000s $now$n >dist/$n.js; done"
COMPOSITION: Final = "src/compositions/Main.ts"
BUILDS: Final = 12
FILES_AT_A_KILL: Final = 20
OP_SENT_S: Final = 0.5
"""Ample time for an op to reach a runner's socket."""

Timed = Callable[[], Awaitable[float]]


async def seconds(work: Awaitable[object]) -> float:
    """Returns how long some work takes."""
    started_at = time.perf_counter()
    await work
    return time.perf_counter() - started_at


async def compare(name: str, times: int, rota: Timed, baseline: Timed, *, warm_up: bool = True) -> list[Sample]:
    """Returns the median milliseconds of Rota and of its baseline."""
    pairs = [(await rota(), await baseline()) for _ in range(times + warm_up)][warm_up:]
    medians = [1000 * statistics.median(values) for values in zip(*pairs, strict=True)]
    return [Sample(f"{name}.rota", medians[0]), Sample(f"{name}.bare", medians[1])]


async def opening(deployment: Deployment, times: int) -> list[Sample]:
    """Measures from the request for a workspace to the content of one of its template's files."""
    podman = await bare.Podman.like_the_runner(deployment)

    async def rota() -> float:
        started_at = time.perf_counter()
        async with deployment.app.workspace() as workspace:
            await workspace.read("package.json")
            return time.perf_counter() - started_at

    async def baseline() -> float:
        async with podman.container() as container:
            return await seconds(container.run()) + await seconds(container.exec("cat", "/dev/null"))

    async with deployment.runner():
        return await compare("open", times, rota, baseline)


async def commands(deployment: Deployment, times: int) -> list[Sample]:
    """Measures `npm run lint` with a script that does nothing."""
    podman = await bare.Podman.like_the_runner(deployment)
    async with deployment.runner(), deployment.app.workspace() as workspace, podman.container() as container:
        await workspace.write("package.json", TRIVIAL_PACKAGE)
        await container.run()
        (container.folder / "package.json").write_text(TRIVIAL_PACKAGE)
        return await compare(
            "exec",
            times,
            lambda: seconds(workspace.exec("npm run lint", check=True)),
            lambda: seconds(container.exec("npm", "run", "lint")),
        )


async def builds(deployment: Deployment, times: int) -> list[Sample]:
    """Measures a command that rewrites 200 files of 2 kB. The baseline uploads them together, in a single PUT."""
    podman, package = await bare.Podman.like_the_runner(deployment), json.dumps({"scripts": {"build": BUILD_SCRIPT}})
    async with (
        deployment.runner(),
        deployment.app.workspace() as workspace,
        podman.container() as container,
        aiohttp.ClientSession() as http,
    ):
        await workspace.write("package.json", package)
        await container.run()
        (container.folder / "package.json").write_text(package)

        async def baseline() -> None:
            await container.exec("npm", "run", "build")
            content = b"".join(path.read_bytes() for path in (container.folder / "dist").iterdir())
            await bare.put(http, await deployment.objects.mint_put(f"bare/{uuid4()}"), content)

        return await compare(
            "build", times, lambda: seconds(workspace.exec("npm run build", check=True)), lambda: seconds(baseline())
        )


async def renders(deployment: Deployment, frames: int) -> list[Sample]:
    """Measures a render of the template's composition. Only Rota also uploads, verifies and delivers the video."""
    podman = await bare.Podman.like_the_runner(deployment)
    async with deployment.runner(), deployment.app.workspace() as workspace, podman.container() as container:
        source, length = (await workspace.read(COMPOSITION)).decode(), "durationInFrames: 60"
        assert length in source, "the template's composition has changed"
        source = source.replace(length, f"durationInFrames: {frames}")
        await workspace.write(COMPOSITION, source)
        await container.run()
        await container.copy_template()
        (container.folder / COMPOSITION).write_text(source)
        await container.exec("npm", "run", "compositions")  # loads the programs into the page cache for both
        return await compare(
            "render",
            1,
            lambda: seconds(workspace.render("Main", output="video.mp4")),
            lambda: seconds(container.exec("npm", "run", "render", "--", "Main", "video.mp4")),
            warm_up=False,
        )


async def writes(deployment: Deployment, times: int) -> list[Sample]:
    """Measures `Workspace.write` against the same op without the engine, followed by two PUTs."""
    async with deployment.runner(), deployment.app.workspace() as workspace, aiohttp.ClientSession() as http:

        async def baseline() -> float:
            blob_url, entry_url = [await deployment.objects.mint_put(f"bare/{uuid4()}") for _ in range(2)]
            args = {"path": f"bare/{uuid4()}.ts", "content": CONTENT, "encoding": "utf8"}
            return (
                await seconds(_bare_op(deployment, workspace, "writeFile", args))
                + await seconds(bare.put(http, blob_url, CONTENT.encode()))
                + await seconds(bare.put(http, entry_url, bytes(300)))
            )

        return await compare("write", times, lambda: seconds(workspace.write(f"src/{uuid4()}.ts", CONTENT)), baseline)


async def hydrates(deployment: Deployment, name: str, files: int) -> list[Sample]:
    """Measures a `hydrate` op including the minting of its URLs, and the opening of a workspace with such a journal."""
    keys, digest = JournalKeys(PROJECT, name), hashlib.sha256(CONTENT.encode()).hexdigest()
    paths = [f"src/{number // 50}/{number}.ts" for number in range(files)]
    options: dict[str, Any] = {"project": PROJECT, "execution_id": name, "keep_journal": True}

    async def mint() -> list[str]:
        return [await deployment.objects.mint_get(keys.blob(number)) for number in range(files)]

    async def hydrate(workspace: Workspace) -> None:
        manifest = [{"path": path, "sha256": digest, "url": url} for path, url in zip(paths, await mint(), strict=True)]
        if (await _bare_op(deployment, workspace, "hydrate", {"manifest": manifest}))["restored"] != files:
            raise NotMeasured("hydrate did not download every file")

    async def rota() -> float:
        async with deployment.app.workspace() as workspace:
            await workspace.status()  # waits for the container
            return await seconds(hydrate(workspace))

    async def baseline() -> float:
        with tempfile.TemporaryDirectory(dir=deployment.folder) as folder:
            return await seconds(bare.download(await mint(), Path(folder)))

    async with deployment.runner():
        if await deployment.objects.head(keys.entry(files - 1)) is None:  # Later rounds use the same journal.
            async with deployment.app.workspace(**options) as workspace:
                for path in paths:
                    await workspace.write(path, CONTENT)
        samples = await compare(name, 1, rota, baseline)
        started_at = time.perf_counter()
        async with deployment.app.workspace(**options) as workspace:
            await workspace.read(paths[-1])
            restore_ms = 1000 * (time.perf_counter() - started_at)
    return [*samples, Sample(f"{name}.per_file", samples[0].value / files), Sample(f"{name}.restore", restore_ms)]


async def reopening(deployment: Deployment, name: str, files: int, size: int) -> list[Sample]:
    """Measures the opening of a workspace after many edits and builds. The baseline has had one of each.

    Each build has a block of its own, and replaces its output with other content under other names.
    """
    write = f"fs.writeFileSync('dist/' + Date.now() + '-' + n, require('crypto').randomBytes({size // files}))"
    script = f'rm -rf dist; mkdir dist; node -e "for (let n = 0; n < {files}; n++) {write}"'
    prefix = f"{name}-{uuid4()}"

    def workspace(builds: int) -> AbstractAsyncContextManager[Workspace]:
        return deployment.app.workspace(project=PROJECT, execution_id=f"{prefix}-{builds}", keep_journal=True)

    async def opened(builds: int) -> float:
        started_at = time.perf_counter()
        async with workspace(builds) as restored:
            elapsed_s = time.perf_counter() - started_at
            if sum(entry.bytes for entry in await restored.list("dist")) != size:
                raise NotMeasured("the build was not restored")
        return elapsed_s

    async with deployment.runner():
        for builds in (1, BUILDS):
            for edit in range(builds):
                async with workspace(builds) as edited:
                    await edited.write("package.json", json.dumps({"scripts": {"build": script}}))
                    await edited.write("src/edit", str(edit))
                    await edited.exec("npm run build", check=True)
        return await compare(f"{name}.builds", 3, lambda: opened(BUILDS), lambda: opened(1))


async def recovery(deployment: Deployment, name: Literal["idle", "busy", "silent"]) -> list[Sample]:
    """Measures from the loss of the workspace's runner until a file is read on a second runner.

    The runner is killed before the op is sent (`idle`) or while it has the op (`busy`), or only suspended (`silent`).
    """
    async with deployment.runner() as first, deployment.app.workspace() as workspace:
        for file in range(FILES_AT_A_KILL):
            await workspace.write(f"src/{file}.ts", CONTENT)
        async with deployment.runner():
            lost_at = time.perf_counter()
            first.send_signal(signal.SIGKILL if name == "idle" else signal.SIGSTOP)
            while name == "idle" and len((await deployment.client.runners())["runners"]) > 1:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            reading = asyncio.ensure_future(workspace.read("src/0.ts"))
            if name == "busy":
                await asyncio.sleep(OP_SENT_S)
                lost_at = time.perf_counter()
                first.kill()
            await reading
            total_s = time.perf_counter() - lost_at
            rebuild_s = sum(rebuild.duration_s for rebuild in workspace.recoveries)
            await workspace.close()
    if not rebuild_s:
        raise NotMeasured("the first runner answered after the signal")
    return [Sample(f"{name}.total", total_s), Sample(f"{name}.rebuild", rebuild_s)]


async def _bare_op(deployment: Deployment, workspace: Workspace, op: str, args: dict[str, Any]) -> Any:
    answer = await deployment.client.op(workspace.id, op_id=str(uuid4()), op=op, args=args, timeout_s=600)
    if not answer.ok:
        raise NotMeasured(f"{op} failed: {answer.error}")
    return answer.result
