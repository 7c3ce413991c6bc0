"""Database routers as projects write them."""


class Everywhere:
    """From Django's example of a primary with replicas."""

    def allow_migrate(self, db: str, app_label: str, **hints: object) -> bool:
        """Every model belongs in every database."""
        return True


class WithoutRota:
    """For a project whose administrator runs `rota migrate up`."""

    def allow_migrate(self, db: str, app_label: str, **hints: object) -> bool:
        """Django never migrates Rota's tables."""
        return app_label != "rota"
