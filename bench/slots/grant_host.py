"""An exec server that starts no processes, with an echo endpoint: python -m bench.slots.grant_host SLOTS

It prints its port and exits when its standard input is closed.
"""

import asyncio
import sys
from collections.abc import Callable

import uvloop
from starlette.routing import WebSocketRoute
from starlette.websockets import WebSocket, WebSocketDisconnect

from rota.slots.messages import Receipt, Work
from rota.slots.runtimes import RunTimes
from rota.slots.server.broker import Broker
from rota.slots.server.io.server import ExecServer, Listen
from rota.slots.server.policy import Rules

RECEIPT = Receipt(ended_by="exit", exit=0, duration_s=0.001)


class InstantCommands:
    """A command runner whose commands finish immediately."""

    def __init__(self, ended: Callable[[str, Receipt], None], _on_progress: object) -> None:
        self._ended = ended

    def start(self, job_id: str, service: str, job: Work) -> None:
        """Reports the command as finished."""
        self._ended(job_id, RECEIPT)

    def cancel(self, job_id: str) -> None:
        """Does nothing, because no command is ever running."""

    async def stop(self, grace_s: float = 0.0) -> None:
        """Does nothing, because no command is ever running."""


async def echo(websocket: WebSocket) -> None:
    """Sends each frame back. This is the cheapest possible round trip on the exec server's WebSocket stack."""
    await websocket.accept()
    try:
        while True:
            await websocket.send_text(await websocket.receive_text())
    except WebSocketDisconnect:
        return


async def main() -> None:
    """Serves until standard input is closed."""
    broker = Broker(Rules("bench", {"cut": "cpu"}, {"cpu": int(sys.argv[1])}), RunTimes())
    server = ExecServer(broker, Listen(), InstantCommands, routes=lambda _: [WebSocketRoute("/echo", echo)])
    await server.start()
    print(server.port, flush=True)
    await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
    await server.stop()


if __name__ == "__main__":
    uvloop.run(main())
