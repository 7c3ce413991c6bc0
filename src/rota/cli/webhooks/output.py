"""Prints webhook targets, deliveries and tries."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

import msgspec
from rich.text import Text

from rota.io import terminal
from rota.queue.monitor.webhook_health import COUNT_MAX
from rota.webhooks.records import Delivery, DeliveryTry, Target

STYLES: Final = {
    "on": "green",
    "failing": "yellow",
    "backing off": "yellow",
    "off": "bold red",
    "pending": "cyan",
    "delivered": "green",
    "failed": "bold red",
    "held": "yellow",
}


def print_result(text: str, value: Any, *, as_json: bool) -> None:
    """Prints a command's result as a line of text or as JSON."""
    if as_json:
        print_json(value)
    else:
        terminal.write(f"{terminal.plain(text)}\n")


def print_json(value: Any) -> None:
    """Prints records as JSON, in the form that the admin API uses."""
    terminal.print_json(msgspec.to_builtins(value))


def print_next(cursor: str | None) -> None:
    """Says how to get the next page, if there is one."""
    if cursor is not None:
        terminal.write(f"For more, add: --after {cursor}\n")


def count_text(count: int) -> str:
    """Formats a count of deliveries, which stops at `COUNT_MAX`."""
    return f"{count:,}{' or more' if count >= COUNT_MAX else ''}"


def print_targets(targets: Sequence[Target]) -> None:
    """Prints a table of targets."""
    rows = [(str(one.id), _status(one), one.tenant or "(all)", ", ".join(one.event_types), one.url) for one in targets]
    terminal.print_table(("id", "status", "tenant", "event types", "url"), rows, whole=("id",))


def print_target(target: Target, counts: Mapping[str, int] | None = None) -> None:
    """Prints everything about a target but its secret."""
    off = f"{_when(target.disabled_at)}: {target.disabled_reason}"
    failures = f"{target.failures:,} in a row, the first {_when(target.failing_since)}"
    terminal.print_facts(
        [
            ("id", str(target.id)),
            ("url", target.url),
            ("description", target.description or None),
            ("status", _status(target)),
            ("turned off", None if target.enabled else off),
            ("failures", failures if target.failures else None),
            ("next probe", _when(target.backoff_until) or None),
            ("tenant", target.tenant or "(all)"),
            ("event types", ", ".join(target.event_types)),
            ("owners", ", ".join(target.owners) or None),
            ("headers", ", ".join(target.header_names) or None),
            ("rate", None if target.rate_per_second is None else f"{target.rate_per_second:g} a second"),
            ("added", _when(target.created_at)),
            *((state, count_text(count)) for state, count in (counts or {}).items()),
        ]
    )


def print_deliveries(deliveries: Sequence[Delivery], *, with_targets: bool = False) -> None:
    """Prints a table of deliveries."""
    rows: list[Sequence[str | Text]] = [
        (
            str(one.id),
            *[str(one.target_id)] * with_targets,
            one.event_type,
            _styled(one.state),
            str(one.tries),
            _when(one.created_at),
            _details(one),
        )
        for one in deliveries
    ]
    ids = ("id", "target") if with_targets else ("id",)
    terminal.print_table((*ids, "event", "state", "tries", "created", "details"), rows, right=("tries",), whole=ids)


def print_delivery(delivery: Delivery, body: str, tries: Sequence[DeliveryTry]) -> None:
    """Prints a delivery with its body, and its latest tries with their responses."""
    terminal.print_facts(
        [
            ("id", str(delivery.id)),
            ("target", str(delivery.target_id)),
            ("event", f"{delivery.event_type} {delivery.event_id}"),
            ("tenant", delivery.tenant),
            ("state", _styled(delivery.state)),
            ("created", _when(delivery.created_at)),
            ("next try", _when(delivery.next_try_at) or None),
            ("job", None if delivery.job_id is None else str(delivery.job_id)),
            ("body", body),
            *(
                (f"try {one.number}", f"{_when(one.started_at)}: {one.error or one.status} {one.response or ''}")
                for one in reversed(tries)
            ),
        ]
    )


def print_tries(tries: Sequence[DeliveryTry]) -> None:
    """Prints a table of tries."""
    rows = [
        (
            f"{one.started_at.astimezone(UTC):%Y-%m-%d %H:%M:%S}",
            str(one.delivery_id),
            one.event_type,
            str(one.number),
            str(one.status or "–"),
            "–" if one.duration_s is None else f"{one.duration_s * 1000:,.0f}",
            one.error or "",
        )
        for one in tries
    ]
    terminal.print_table(
        ("time (UTC)", "delivery", "event", "try", "status", "ms", "error"),
        rows,
        right=("try", "ms"),
        whole=("time (UTC)", "delivery"),
    )


def _status(target: Target) -> Text:
    if target.backoff_until is not None:
        return _styled("backing off")
    if not target.enabled:
        return _styled("off")
    return _styled("failing" if target.failures else "on")


def _styled(word: str) -> Text:
    return Text(str(word), style=STYLES[word])


def _when(at: datetime | None) -> str:
    return terminal.between(at, datetime.now(UTC))


def _details(delivery: Delivery) -> str:
    next_try = delivery.next_try_at and f"next try {_when(delivery.next_try_at)}"
    return "; ".join(str(part) for part in (next_try, delivery.last_error or delivery.last_status) if part)
