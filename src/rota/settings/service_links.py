"""Recognizes the variables that Kubernetes and Docker links inject for a service whose name begins with `rota`. Pure.

A Service called `rota-worker` gives every pod in its namespace `ROTA_WORKER_SERVICE_HOST`, `ROTA_WORKER_PORT` and more.
"""

import re
from collections.abc import Mapping
from typing import Final

_ADDRESS: Final = re.compile(r"(tcp|udp|sctp)://", re.IGNORECASE)
_SUFFIX: Final = re.compile(
    r"_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|ADDR|PORT))?(_START|_END)?|ENV_.+)$"
)


def is_service_link(variable: str, environ: Mapping[str, str], *, could_be_setting: bool) -> bool:
    """Whether a container platform injected this variable.

    Args:
        variable: The variable's name.
        environ: The whole environment.
        could_be_setting: Whether Rota reads this name too, as it does `ROTA_LIMIT_SERVICE_PORT` for a kind called
            `service_port`. In that case a matching name alone is not enough.
    """
    value = environ[variable]
    if variable.endswith("_PORT") and _ADDRESS.match(value):
        return True
    if variable.endswith("_NAME") and (link := re.fullmatch(r"/[^/]+/([^/]+)", value)):
        return variable == link[1].upper().replace("-", "_") + "_NAME"
    suffix = _SUFFIX.search(variable)
    if suffix is None:
        return False
    return not could_be_setting or bool(_ADDRESS.match(environ.get(variable[: suffix.start()] + "_PORT", "")))
