"""The exec server's side of the `pipes` workload. Reads one JOB per input line and prints one DONE for each."""

import asyncio
import sys
from pathlib import Path
from typing import Final

import uvloop

from rota.slots.messages import Done, Job, Receipt, encode, from_client
from rota.slots.server.config import read_exec_config
from rota.slots.server.io.commands import Commands

CONFIG: Final = '[services.cat]\ncommand = ["/bin/cat"]\n'


def print_done(job_id: str, receipt: Receipt) -> None:
    """Prints the DONE message of a finished command."""
    print(encode(Done(job_id, receipt)).decode(), flush=True)


async def main(scratch: Path) -> None:
    """Runs the jobs from standard input until it is closed."""
    commands = Commands(read_exec_config(CONFIG).services, ended=print_done, scratch=scratch)
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    while line := await lines.readline():
        job = from_client(line)
        assert isinstance(job, Job)
        commands.start(job.job_id, "cat", job.job)
    await commands.stop()


if __name__ == "__main__":
    uvloop.run(main(Path(sys.argv[1])))
