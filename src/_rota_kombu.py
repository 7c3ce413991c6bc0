"""Makes kombu accept `rota://` as soon as Rota is installed. See docs/adr/0033-broker-url.md.

kombu has no entry point for transports, so it loads this module as one for serializers. Every program that uses kombu
does that. The module therefore stands outside the package `rota`, and imports nothing of it.
"""

from kombu.transport import TRANSPORT_ALIASES

TRANSPORT_ALIASES.setdefault("rota", "rota.contrib.celery:Transport")

NO_SERIALIZER = (None, None, "application/x-rota")
"""The arguments that kombu expects of the entry point. Without an encoder and a decoder, no message can use it."""
