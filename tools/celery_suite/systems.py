"""The combinations of worker, broker and result backend that run the tests."""

from dataclasses import dataclass
from typing import Final, Literal


@dataclass(frozen=True, slots=True)
class System:
    """One combination.

    Attributes:
        worker: The command that runs the worker, or `embedded` for Celery's prefork worker in the tests' process.
            Tests that read the worker's signals, logs or state pass only with the latter.
        on_rota: Whether Rota is the broker. A system on Redis is a baseline.
        rota_results: Whether Rota is the result backend.
        share_min: The share of its baseline's passes that it must pass.
    """

    worker: Literal["celery", "rota", "embedded"]
    on_rota: bool = False
    rota_results: bool = False
    share_min: float = 0.0

    @property
    def baseline(self) -> str:
        """The system on Redis with which it is compared."""
        return "celery-embedded" if self.worker == "embedded" else "celery"


SYSTEMS: Final = {
    "celery": System("celery"),
    "rota": System("rota", on_rota=True, share_min=0.95),
    "rota-results": System("rota", on_rota=True, rota_results=True),
    "celery-embedded": System("embedded"),
    "celery-on-rota": System("embedded", on_rota=True, share_min=0.99),
    "celery-on-rota-results": System("embedded", on_rota=True, rota_results=True),
}
