"""`rota probe live|ready`: checks a running service, for health checks that run a command."""

from typing import Annotated, Final

from click.exceptions import Exit

from rota.cli.commands import Group
from rota.cli.options import Json, duration_option
from rota.cli.parameters import Argument
from rota.errors import SettingsError
from rota.formats.text import visible
from rota.io import terminal
from rota.io.health import client
from rota.io.health.state import LIVE_PATH, READY_PATH
from rota.settings.loading import load_only

TIMEOUT_S: Final = 3.0

app = Group(help="Check a running service. The exit status is 0 if it passes, and 1 if not.")

Url = Annotated[
    str | None,
    Argument(
        help="The service, as http://host:port or https://host:port. Default: ROTA_HEALTH_PORT on this machine.",
        metavar="URL",
    ),
]
Timeout = Annotated[float, duration_option("--timeout", help="How long to wait for the answer.", low=0.01, high=3600)]


@app.command("live", short_help="Check that a service is live: a restart would not help.")
def live(url: Url = None, timeout_s: Timeout = TIMEOUT_S, as_json: Json = False) -> None:
    """Request /healthz and print the answer. A service is live even while its database is unavailable."""
    _check(url, LIVE_PATH, timeout_s=timeout_s, failure="not live", as_json=as_json)


@app.command("ready", short_help="Check that a service is ready for work.")
def ready(url: Url = None, timeout_s: Timeout = TIMEOUT_S, as_json: Json = False) -> None:
    """Request /readyz and print the answer. A service is not ready while it starts, drains or lacks its database."""
    _check(url, READY_PATH, timeout_s=timeout_s, failure="not ready", as_json=as_json)


def _check(url: str | None, path: str, *, timeout_s: float, failure: str, as_json: bool) -> None:
    address = _health_address() if url is None else client.parse_address(url)
    passed, answer = client.probe(address, path, timeout_s=timeout_s)
    if as_json:
        terminal.print_json({"passed": passed, "answer": answer})
    else:
        terminal.write(f"{visible(answer if passed else f'{failure}: {answer}')}\n")
    raise Exit(0 if passed else 1)


def _health_address() -> client.Address:
    settings = load_only("health_host", "health_port")
    if not settings.health_port:
        raise SettingsError(
            "There is no port to probe. Set ROTA_HEALTH_PORT to the same port for the service and for this command, "
            "or pass the service's URL."
        )
    return client.local_address(settings.health_host, settings.health_port)
