"""Rota's version, which packaging and `rota --version` read, and the oldest Rota and PostgreSQL that it supports."""

from typing import Final

__version__ = "0.8.0"

PREVIOUS_RELEASE: Final = "0.7.0"
"""The only other release that runs on this one's schema. An upgrade refuses to start beside an older worker."""
PREVIOUS_PROGRAM: Final = 97
"""The last migration of that release."""

SERVER_VERSION_MIN: Final = 140_000
"""PostgreSQL 14, in the format of `server_version_num`."""
