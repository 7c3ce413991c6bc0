"""The engine that a program's settings describe."""

from rota.errors import GatewayAbsent
from rota.io.net.tls import trusted_gateways
from rota.objects.io.from_settings import store_of
from rota.runners.client.io.client import Engine, EngineOptions
from rota.runners.client.io.http import GatewayClient
from rota.runners.client.io.promotion import Promotion
from rota.runners.client.io.session import SessionServices
from rota.runners.client.responses import ABSENT_S
from rota.settings import Settings


def engine_of(settings: Settings) -> Engine:
    """Makes the engine; it connects when it is first needed.

    Raises: GatewayAbsent if no gateway is set, so that a handler can do without; SettingsError for a setting that
        cannot be used.
    """
    if settings.gateway_url is None:
        raise GatewayAbsent(
            "No gateway is set, so there are no runners. Set ROTA_GATEWAY_URL and ROTA_GATEWAY_TOKEN; `rota gateway` "
            "starts one.",
            after_s=ABSENT_S,
        )
    objects = store_of(settings)
    return Engine(
        SessionServices(
            GatewayClient(
                settings.gateway_url, token=settings.gateway_token, tls=trusted_gateways(settings.gateway_ca)
            ),
            objects,
            Promotion(objects, ffmpeg=settings.ffmpeg),
        ),
        EngineOptions(wait_s=settings.gateway_wait_s),
    )
