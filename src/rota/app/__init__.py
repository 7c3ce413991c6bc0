"""`App`, which joins a program's declarations to the clients of databases, exec servers and runners."""

from rota.app.application import App, SyncApp
from rota.settings.databases import EMBEDDED

__all__ = ["EMBEDDED", "App", "SyncApp"]
