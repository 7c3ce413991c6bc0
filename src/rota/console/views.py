"""What a page or a form returns, and the console's menu."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from rota.console.notices import Tone

LIVE_S: Final = 5.0
"""The usual interval at which an open page reloads its content."""
SESSION_ENDED: Final = "Your session had ended, so the form changed nothing."
READ_ONLY: Final = (
    "The database that has the console's accounts is unavailable. Until it is back, you can read the other databases "
    "without payloads, but change nothing."
)


@dataclass(frozen=True, slots=True)
class Page:
    """A template to render.

    Attributes:
        template: Its file name in `templates/`.
        values: Its variables.
        live_s: The interval at which the browser updates the page, or None for a page that does not change.
        status: The HTTP status.
    """

    template: str
    values: Mapping[str, Any] = field(default_factory=dict)
    live_s: float | None = None
    status: int = 200


@dataclass(frozen=True, slots=True)
class Redirect:
    """Sends the browser to another page.

    Attributes:
        to: A path within the console, without the mount prefix. None returns to the page that sent the form.
        message: A notice to show there once.
        tone: Its colour. Use "warning" for a caveat, and "danger" if the action was refused.
    """

    to: str | None = None
    message: str | None = None
    tone: Tone = "success"


class MenuItem(NamedTuple):
    """A link in the menu. It is shown to the users who may open its page.

    With several databases, a `shared` page is the same for all. An `optional` one is hidden until it is in use.
    """

    title: str
    path: str
    icon: str
    shared: bool = False
    optional: bool = False


class DatabaseLink(NamedTuple):
    """A link in the switcher of a console with several databases. The name None stands for all of them."""

    name: str | None
    url: str
    current: bool
    available: bool = True


MENU: Final = (
    MenuItem("Overview", "/", "overview"),
    MenuItem("Jobs", "/jobs", "jobs"),
    MenuItem("Workflows", "/workflows", "workflows"),
    MenuItem("Queues", "/queues", "queues"),
    MenuItem("Keys", "/keys", "keys"),
    MenuItem("Errors", "/errors", "errors"),
    MenuItem("Schedules", "/periodic", "periodic"),
    MenuItem("Slots", "/slots", "slots", optional=True),
    MenuItem("Runners", "/runners", "runners", optional=True),
    MenuItem("Webhooks", "/webhooks", "webhooks"),
    MenuItem("Accounts", "/accounts", "accounts", shared=True),
    MenuItem("Audit log", "/audit", "audit", shared=True),
)


def local_path(path: str | None) -> str:
    """Returns a path that a client supplied if a redirect to it stays within the console, and `/` otherwise."""
    if not path or not path.startswith("/") or path.startswith("//") or not (path.isascii() and path.isprintable()):
        return "/"
    route = path.partition("?")[0].lower().replace("%2e", ".")
    return "/" if "\\" in route or ".." in route.split("/") else path
