"""An ordinary task."""

import rota
from bench.chunks import call
from bench.chunks.programs.rota_app import app, fill


@app.task(limit=call.CALLS)
async def handle(item: call.Item) -> None:
    """Makes one call for one job."""
    await call.arun([item], rota.current().state["pool"])


if __name__ == "__main__":
    fill(handle)
