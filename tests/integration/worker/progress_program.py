"""Tasks that report progress, and then run until a file exists."""

import time
from pathlib import Path

import rota


def report(until: str) -> None:
    rota.current().progress(0.5, "half")
    while not Path(until).exists():
        time.sleep(0.01)
    rota.current().progress(100, "all")


async def block_the_loop(until: str) -> None:
    report(until)


def in_child(until: str) -> None:
    report(until)
