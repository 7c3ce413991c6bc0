"""Runs commands in a separate process that a test can kill. It reads one JOB and writes one DONE per line.

The arguments are the scratch folder and the state folder.
"""

import asyncio
import sys
from pathlib import Path

import msgspec

from rota.slots.messages import Done, Job, Receipt, from_client
from rota.slots.server.io.commands import Commands
from tests.integration.slots.exec_bench import SERVICES, read_exec_config


def print_receipt(job_id: str, receipt: Receipt) -> None:
    print(msgspec.json.encode(Done(job_id, receipt)).decode(), flush=True)


async def main(scratch: Path, state: Path) -> None:
    commands = Commands(read_exec_config(SERVICES).services, ended=print_receipt, scratch=scratch, state=state)
    commands.open()
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    while line := await lines.readline():
        job = from_client(line)
        assert isinstance(job, Job)
        commands.start(job.job_id, "sh", job.job)
    await commands.stop()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), Path(sys.argv[2])))
