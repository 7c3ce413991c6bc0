"""The exec server of `rota dev --compute`: `python -m rota.cli.dev_execserver PORT`."""

import sys
from dataclasses import replace
from pathlib import Path
from typing import Final

from rota.cli.options import read_settings
from rota.cli.runtime import on_signals, run
from rota.cli.slots.execserver import FILE_NAME, read_config
from rota.io.host import cpu_count
from rota.io.logs import log
from rota.slots.server.config import ExecConfig, read_exec_config
from rota.slots.server.io.main import run_exec_server

SAMPLE: Final = '[services.count]\ncommand = ["wc", "-c"]'


def dev_config() -> ExecConfig:
    """Returns the project's configuration, or else one with a sample service."""
    path = Path(FILE_NAME)
    return read_config(path) if path.exists() else read_exec_config(SAMPLE, source=FILE_NAME, cpus=cpu_count())


def main(port: int) -> int:
    """Serves on loopback, whatever address and folders the file has for production."""
    settings, config = read_settings(), dev_config()
    log.setup(settings)
    server = replace(
        config.server,
        host="127.0.0.1",
        port=port,
        token=settings.exec_token,
        tls_cert=None,
        tls_key=None,
        scratch=None,
        state=None,
        pipe_hosts=(),
        drain_s=0,
    )
    return run(run_exec_server(replace(config, server=server), started=lambda _: None, on_signals=on_signals))


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
