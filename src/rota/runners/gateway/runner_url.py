"""The URL at which runners reach a gateway."""

from rota.formats.hosts import is_loopback_host
from rota.runners.gateway_address import GatewayAddress
from rota.settings import Settings


def public_name(settings: Settings) -> str | None:
    """Returns the first of `gateway_names`."""
    return (settings.gateway_names or "").partition(",")[0].strip().strip("[]") or None


def runner_url(settings: Settings, *, port: int) -> str | None:
    """Returns the URL of a gateway with these settings that listens on this port.

    A runner on another machine needs TLS. So a gateway with a public name and no certificate is behind a proxy, whose
    port it does not know. Its URL is None, unless `runner_gateway` gives it.
    """
    if settings.runner_gateway:
        return settings.runner_gateway
    host = public_name(settings) or settings.gateway_host.strip("[]")
    has_tls = settings.gateway_cert is not None
    if not (has_tls or is_loopback_host(host)):
        return None
    return GatewayAddress(host, port, has_tls).shown
