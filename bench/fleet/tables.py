"""Formats the results as the Markdown tables of the manual. This module performs no I/O."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from bench.fleet.program import LIMITS

TARGET: Final = 0.8
"""The least share of the ideal throughput, which is the slots divided by the handler's time."""
FULL_PERCENT: Final = 90
"""From this use of the CPUs on, the target does not apply."""
STEPS: Final = (
    ("Enqueue, one at a time", "single", "enqueue"),
    ("Enqueue, 1,000 at a time", "batched", "enqueue"),
    ("Run, one at a time", "single", "run"),
    ("Run, from a backlog", "batched", "run"),
    ("Count, delete and vacuum", "batched", "delete"),
)


def backlog(medians: Mapping[str, float], sizes: Sequence[int]) -> str:
    """Returns the table of the throughput, for bench/README.md."""
    rows = []
    for size, limit in ((size, limit) for size in sizes for limit in LIMITS):
        if values := _under(f"backlog.{size}.{limit}", medians):
            rows.append(
                [
                    str(size),
                    str(limit),
                    f"{values['rate']:,.0f}",
                    f"{values['ratio']:.2f}",
                    verdict(values["ratio"], values["cpu_percent"]),
                    f"{values['cpu_percent']:.0f}%",
                    f"{values['database_ms']:.2f} ms",
                    f"{values['worker_ms']:.2f} ms",
                    f"{values['connections']:.0f}",
                ]
            )
    headings = ["Workers", "`limit`", "Jobs/s", "Ratio", f"≥ {TARGET}", "CPUs busy"]
    return _table([*headings, "Database CPU per job", "Worker CPU per job", "Connections"], rows)


def verdict(ratio: float, cpu_percent: float) -> str:
    """Returns whether a drain met the target, or could not."""
    if ratio >= TARGET:
        return "yes"
    return "CPUs full" if cpu_percent >= FULL_PERCENT else "NO"


def idle(medians: Mapping[str, float], sizes: Sequence[int]) -> str:
    """Returns the table of the cost of an idle worker, for the sizing page."""
    rows = [
        [
            str(size),
            f"{values['database_ms']:.2f} ms/s",
            f"{values['worker_ms']:.1f} ms/s",
            f"{values['connections']:.0f}",
            f"{values['rss_mb']:.0f} MB",
            f"{values['pss_mb']:.0f} MB",
        ]
        for size in sizes
        if (values := _under(f"idle.{size}", medians))
    ]
    return _table(["Workers", "Database CPU", "Worker CPU", "Connections", "RSS", "PSS"], rows)


def arrivals(medians: Mapping[str, float], sizes: Sequence[int]) -> str:
    """Returns the table of the cost of jobs that arrive one at a time, for the sizing page."""
    rows = [
        [
            str(size),
            f"{values['database_ms']:.1f} ms",
            f"{values['worker_ms']:.1f} ms",
            f"{values['wait_p50_ms']:.1f} ms",
            f"{values['wait_p99_ms']:.0f} ms",
        ]
        for size in sizes
        if (values := _under(f"arrivals.{size}", medians))
    ]
    return _table(["Workers", "Database CPU per job", "CPU of all workers per job", "Wait, p50", "Wait, p99"], rows)


def costs(medians: Mapping[str, float]) -> str:
    """Returns the table of the cost of a job, for the sizing page. A cell has the small and the large payload."""
    rows = []
    for label, kind, step in STEPS:
        payloads = [_under(f"costs.{kind}.{payload}.{step}", medians) for payload in ("small", "large")]
        if all(payloads):
            cells = [
                "; ".join(f"{values[name]:,.0f}" for values in payloads if name in values)
                for name in ("python_us", "database_us", "wal_bytes", "disk_bytes")
            ]
            rows.append([label, *cells])
    return _table(["Step", "Python CPU (µs)", "Database CPU (µs)", "WAL (bytes)", "Disk (bytes)"], rows)


def _under(prefix: str, medians: Mapping[str, float]) -> dict[str, float]:
    return {key.removeprefix(f"{prefix}."): value for key, value in medians.items() if key.startswith(f"{prefix}.")}


def _table(headings: Sequence[str], rows: Sequence[Iterable[str]]) -> str:
    if not rows:
        return ""
    head, *body = ("| " + " | ".join(row) + " |" for row in (headings, *rows))
    return "\n".join([head, "|" + "---|" * len(headings), *body])
