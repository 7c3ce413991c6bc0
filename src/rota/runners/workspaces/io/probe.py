"""The live probe: starts a container, and checks from inside that it is confined."""

import socket
from pathlib import Path
from typing import Final

from rota.formats.text import HeadTailBuffer
from rota.io import timeouts
from rota.io.scratch import Scratch
from rota.runners.failures import OpFailure
from rota.runners.workspaces import probe
from rota.runners.workspaces.cgroups import CPU_QUOTA_FILES
from rota.runners.workspaces.frames import INTERPRETER
from rota.runners.workspaces.runtime import CommandExit, Container, Runtime, Unusable

SCRIPT: Final = Path(__file__).with_name("probe.pl").read_text(encoding="ascii")
COMMAND_TIMEOUT_S: Final = 60.0
OUTPUT_BYTES: Final = 65_536


async def check_runtime(runtime: Runtime, *, scratch: Path, monitored: bool = False) -> None:
    """Raises `Unusable` unless a container of this runtime meets all requirements.

    Args:
        runtime: The runtime to check.
        scratch: Where to create the container's temporary folder.
        monitored: Whether the runtime has no cgroups.
    """
    folders = Scratch(scratch, prefix="probe-")
    try:
        violations = await _violations(runtime, Path(folders.take()), monitored)
    except OpFailure as failure:
        raise Unusable(probe.with_advice(failure.error.message, runtime.name, runtime.mode)) from None
    except TimeoutError:
        raise Unusable(f"A command in a test container does not end within {COMMAND_TIMEOUT_S:g} s.") from None
    except OSError as error:
        raise Unusable(f"A test container cannot be prepared: {error}.") from None
    finally:
        await folders.close()
    if violations:
        message = f"A test container fails the probe: {'; '.join(violations)}."
        raise Unusable(probe.with_advice(message, runtime.name, runtime.mode))


async def _violations(runtime: Runtime, folder: Path, monitored: bool) -> list[str]:
    container = await runtime.start(folder, probe.LIMITS)
    try:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
            _, output = await _run(container, SCRIPT, str(port), str(probe.FORKS_MAX), *CPU_QUOTA_FILES)
        allocation, _ = await _run(container, probe.ALLOCATE)
    finally:
        await container.stop()
    return probe.violations(output, allocation, shares_folder=(folder / "written").exists(), monitored=monitored)


async def _run(container: Container, script: str, *arguments: str) -> tuple[CommandExit, str]:
    output = HeadTailBuffer(head_bytes=OUTPUT_BYTES, tail_bytes=0)
    async with timeouts.timeout(COMMAND_TIMEOUT_S):
        ended = await container.run([INTERPRETER, "-e", script, *arguments], stdout=output.write, stderr=output.write)
    return ended, output.head.decode(errors="replace")
