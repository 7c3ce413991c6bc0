"""The table of the application benchmark."""

from bench.application.table import table
from bench.report import Sample


def test_memory_is_compared_with_procrastinate_with_and_without_timeouts():
    memory = {"rota": 500, "rota_no_timeouts": 180, "procrastinate": 100}
    *_, timed, untimed = table([Sample(f"backlog_mb.{name}", mb) for name, mb in memory.items()]).splitlines()
    assert timed.endswith("| 500 |  | 100 | 5.00 × Procrastinate | ≤ 3 | NO |")
    assert untimed.endswith("| 180 |  | 100 | 1.80 × Procrastinate | ≤ 2 | yes |")
