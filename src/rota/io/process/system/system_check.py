"""Logs which of Linux's means of process control this system lacks, and what follows from that."""

from typing import Final

import psutil

from rota.io.logs.log import get_logger
from rota.io.process.system.prctl import has_prctl

_WITHOUT_PRCTL: Final = (
    "a process that leaves its process group can outlive its job, and processes of the same user can read this one's "
    "environment"
)
_WITHOUT_PROCESS_TABLE: Final = "memory and CPU time are not measured, and only process groups are killed"

log = get_logger("rota.processes")


def log_missing_features() -> None:
    """Logs one warning for each missing feature. Call it when a process that runs jobs or commands starts."""
    if not has_prctl():
        log.warning("this system lacks a feature", feature="prctl", effect=_WITHOUT_PRCTL)
    try:
        psutil.Process()
    except psutil.Error, OSError:
        log.warning("this system lacks a feature", feature="/proc", effect=_WITHOUT_PROCESS_TABLE)
