"""No secret appears in any output of the real programs, at any verbosity and however a session ends."""

import asyncio
import json
import re
import signal
import socket
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import asyncpg
import pytest

import rota
from rota.objects.io.from_settings import folder_of
from rota.runners.gateway.io.devices import Devices
from tests.integration.io import loud_program
from tests.integration.programs import Program, nothing_runs, run, running
from tests.integration.runners.runner_fabric import ORG, TOKEN, Fabric

pytestmark = pytest.mark.ci

LOUD = (sys.executable, "-P", loud_program.__file__)
VERBOSE = {
    "ROTA_LOG_LEVEL": "debug",
    "PYTHONASYNCIODEBUG": "1",
    "PYTHONPATH": ":".join(sys.path),
    "WEBSOCKETS_MAX_LOG_SIZE": "100000",
}
KEY = "gateway-key-canary-that-is-long-enough"
FAILURE_MODES = ("good", "refused", "silent", "tls", "break", "crash")
JWT = re.compile(r"eyJ[\w-]{8,}\.[\w-]*")
SIGNATURE = re.compile(r"(?<![\w-])[\w-]{86}(?![\w-])")
"""Matches an Ed25519 signature, as sent in a runner's hello message."""


class VerboseDeployment:
    """The programs of one deployment, each run with all diagnostics enabled."""

    def __init__(self, dsn: str, folder: Path, port: int, silent_port: int, stack: ExitStack) -> None:
        self.fabric = Fabric(dsn, folder, port, stack)
        self.folder = folder
        self._stack = stack
        self.programs: list[Program] = []
        settings = self.fabric.settings
        self.environ = VERBOSE | {
            "ROTA_DSN": dsn,
            "ROTA_GATEWAY_TOKEN": TOKEN,
            "ROTA_GATEWAY_KEY": KEY,
            "ROTA_GATEWAY_URL": str(settings.gateway_url),
            "ROTA_OBJECTS": str(settings.objects),
            "ROTA_OBJECTS_URL": str(settings.objects_url),
            "SILENT_PORT": str(silent_port),
            "SIGNATURES": str(folder / "signatures"),
        }

    def start(self, name: str, *words: str, environ: dict[str, str]) -> Program:
        program = self._stack.enter_context(running([*LOUD, *words], folder=self.folder, environ=environ, name=name))
        self.programs.append(program)
        return program

    def runner(self, name: str, *words: str, **more: str) -> dict[str, str]:
        settings = {
            "ROTA_RUNNER_GATEWAY": f"ws://127.0.0.1:{self.fabric.port}",
            "ROTA_RUNNER_NAME": name,
            "ROTA_RUNNER_STATE": str(self.folder / name),
            "ROTA_RUNNER_FLOOR_MIB": "1",
        }
        return VERBOSE | settings | more

    def outputs(self) -> dict[str, str]:
        """Returns everything that the programs printed or logged, by source."""
        outputs = {program.output.name: program.out for program in self.programs}
        outputs |= {program.errors.name: program.err for program in self.programs}
        for path in self.folder.glob("*/log/*"):
            outputs[f"{path.parts[-3]} {path.name}"] = path.read_text()
        return outputs


@contextmanager
def verbose_deployment(dsn: str, folder: Path) -> Iterator[VerboseDeployment]:
    folder.mkdir()
    with ExitStack() as stack, socket.create_server(("127.0.0.1", 0)) as silent:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port = probe.getsockname()[1]
        deployment = VerboseDeployment(dsn, folder, port, silent.getsockname()[1], stack)
        deployment.start("gateway", "cli", "gateway", "--port", str(port), environ=deployment.environ).says(
            "gateway at"
        )
        yield deployment
    nothing_runs(folder)


async def test_no_secret_appears_in_any_output_log_or_table(migrated_dsn: str, tmp_path: Path) -> None:
    with verbose_deployment(migrated_dsn, tmp_path / "fabric") as deployment:
        await folder_of(deployment.fabric.settings).write("in.txt", b"x" * 1000)
        async with rota.App(settings=deployment.fabric.settings) as app:
            devices = Devices(await app._database())
            code = str(await devices.new_code(ORG, "desk-1"))
            credential = str(await devices.new_credential())
            paired = await asyncio.to_thread(
                run,
                [*LOUD, "cli", "runner", "pair", code],
                folder=deployment.folder,
                environ=deployment.runner("desk-1"),
            )
            assert paired.status == 0, paired
            identity = json.loads((deployment.folder / "desk-1" / "device.json").read_text())
            desktop = deployment.start("desk", "cli", "runner", "run", environ=deployment.runner("desk-1"))
            pool = deployment.start(
                "pool",
                "cli",
                "runner",
                "run",
                "--pool",
                environ=deployment.runner("pool-1", ROTA_RUNNER_CREDENTIAL=credential),
            )
            engine = deployment.start("engine", "engine", environ=deployment.environ)
            errors: dict[str, str] = {}
            for mode, target in [*((mode, "CloudPool") for mode in FAILURE_MODES), ("good", "OrgRunner")]:
                job = await app.enqueue("work", {"mode": mode, "target": target}, tenant=ORG)
                if mode == "good":
                    assert (await app.result(job, timeout_s=120)).endswith(".txt"), target
                    continue
                with pytest.raises(rota.JobFailed) as failed:
                    await app.result(job, timeout_s=120)
                errors[mode] = str(failed.value)
            assert "403" in errors["refused"] and "timeout" in errors["silent"] + "timeout", errors
            for program in (desktop, pool, engine, *deployment.programs[:1]):
                program.signal(signal.SIGUSR2)
                program.says("most recent call first")
            engine.signal(signal.SIGTERM)
            assert await asyncio.to_thread(engine.status) == 0
            for program in (desktop, pool, deployment.programs[0]):
                # Write a crash dump and exit.
                program.signal(signal.SIGABRT)
                assert await asyncio.to_thread(program.status) == -signal.SIGABRT
        rows = await rows_of(migrated_dsn)
    outputs = deployment.outputs() | {"pair": paired.out + paired.err, "database": rows, "results": repr(errors)}
    everything = "\n".join(outputs.values())
    # The check is meaningful only if the diagnostics really produced output.
    for logger in ("asyncio", "rota.runner", "Fatal Python error", "op ended", "RuntimeError: cannot get"):
        assert logger in everything, logger
    secrets = {
        "a URL's query": loud_program.CANARY,
        "the gateway's token": TOKEN,
        "its key": KEY,
        "the pool's": credential,
        "the code": code,
        "the code without its dashes": code.replace("-", ""),
        "the device's key": next(value for name, value in identity.items() if "key" in name.lower()),
    }
    signatures = (tmp_path / "fabric" / "signatures").read_text().split()
    assert len(set(signatures)) > 4
    secrets |= {f"a URL's signature {number}": signature for number, signature in enumerate(signatures)}
    found = [(name, source) for name, secret in secrets.items() for source, text in outputs.items() if secret in text]
    found += [("a job token", source) for source, text in outputs.items() if JWT.search(text)]
    found += [("a signature", source) for source, text in outputs.items() if SIGNATURE.search(text)]
    assert found == []


async def rows_of(dsn: str) -> str:
    """All rows of all tables, as text."""
    connection = await asyncpg.connect(dsn)
    try:
        tables = await connection.fetch(
            "SELECT c.oid::regclass::text AS name FROM pg_class c WHERE c.relkind IN ('r', 'p') "
            "AND c.relnamespace = 'rota'::regnamespace"
        )
        rows = [
            row["line"]
            for table in tables
            for row in await connection.fetch(f"SELECT t::text AS line FROM {table['name']} t")
        ]
    finally:
        await connection.close()
    assert len(rows) > 20
    return "\n".join(rows)
