"""One worker of the console demo: `python -m rota.demo.console.worker SETTINGS_FILE PARTNER_URL ROLE`.

It takes its settings from that JSON file, and reads no others.
"""

import asyncio
import os
import sys
from dataclasses import replace
from pathlib import Path

import msgspec

from rota.demo.console.shop import make_app
from rota.demo.workers import work
from rota.settings import Settings


async def main(settings: Settings, partner: str) -> None:
    """Runs jobs until SIGTERM."""
    await work(make_app(settings, partner=partner))


if __name__ == "__main__":
    path, url, role = sys.argv[1:]
    asyncio.run(main(replace(msgspec.json.decode(Path(path).read_bytes(), type=Settings), role=(role,)), url))
    os._exit(0)
