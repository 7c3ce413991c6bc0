"""A chunk task."""

import rota
from bench.chunks import call
from bench.chunks.programs.rota_app import app, fill


@app.chunk_task(size=call.SIZE, wait_s=call.WAIT_S, limit=call.CALLS)
async def handle(items: list[call.Item]) -> None:
    """Makes one call for many jobs."""
    await call.arun(items, rota.current().state["pool"])


if __name__ == "__main__":
    fill(handle)
