"""The database router that Rota installs ahead of the project's own."""

from typing import Any

from rota.contrib.django import conf
from rota.contrib.django.isolation import DATABASES


class JobRouter:
    """Keeps migrations, `dumpdata` and `loaddata` from looking for jobs in a database that has none."""

    def allow_migrate(self, db: str, app_label: str, **_hints: Any) -> bool | None:
        """Rules out Rota's app on other databases, and leaves everything else to the project's routers."""
        return False if app_label == "rota" and (db not in conf.aliases() or DATABASES.lacks_postgres(db)) else None
