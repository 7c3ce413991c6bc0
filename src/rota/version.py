"""Rota's version, which packaging, `rota --version` and the migrations read, and the oldest supported PostgreSQL."""

from typing import Final

__version__ = "0.8.0"

SERVER_VERSION_MIN: Final = 140_000
"""PostgreSQL 14, in the format of `server_version_num`."""
