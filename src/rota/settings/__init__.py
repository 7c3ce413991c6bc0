"""Rota's settings.

`fields` declares each setting, `checks` validates values, and `loading` reads them from Django's settings,
`rota.toml`, the environment and command-line flags. See docs/reference/settings.md.
"""

from rota.settings.checks import seconds, token, whole
from rota.settings.fields import (
    CHECKS,
    LIMIT_TABLES,
    SECRET,
    WEBHOOK_KIND,
    Settings,
    limit_of,
    limit_variable,
    secrets_of,
    unknown_limits,
)
from rota.settings.loading import dsn_source, load, path_of, postgres_variables, shortened

__all__ = [
    "CHECKS",
    "LIMIT_TABLES",
    "SECRET",
    "WEBHOOK_KIND",
    "Settings",
    "dsn_source",
    "limit_of",
    "limit_variable",
    "load",
    "path_of",
    "postgres_variables",
    "seconds",
    "secrets_of",
    "shortened",
    "token",
    "unknown_limits",
    "whole",
]
