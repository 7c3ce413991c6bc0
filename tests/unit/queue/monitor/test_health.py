"""The checks of `rota doctor` for the database: their severity, finding and advice."""

from dataclasses import replace
from typing import Any

import pytest

from rota.queue.monitor.health import Check, Health, Level, TableHealth, VacuumHold, examine, has_findings

HEALTHY = Health(180_000, "18.0", connections=7, round_trip_s=0.004, tables=[TableHealth("open_jobs", 10, 3, 60.0)])


def findings(**facts: Any) -> list[Check]:
    """Returns the checks that are not OK."""
    return [check for check in examine(replace(HEALTHY, **facts)) if check.level is not Level.OK]


def test_a_healthy_database_passes_every_check() -> None:
    checks = examine(HEALTHY)
    assert [(check.about, check.words) for check in checks] == [
        ("database", "PostgreSQL 18.0"), ("schema", "up to date"), ("pooler", "none detected"),
        ("clock", "within 2 ms"), ("connections", "7 of 100 in use"),
        ("notifications", "the notification queue is 0% full"),
        ("vacuum", "3 dead rows in total, and nothing holds back vacuum"),
    ]  # fmt: skip
    assert not has_findings(checks)


@pytest.mark.parametrize(
    ("facts", "about", "level", "words", "advice"),
    [
        ({"version_num": 130_009, "version": "13.9"}, "database", "problem", "13.9 is too old", "14 or later"),
        ({"in_recovery": True}, "database", "problem", "is a standby", "at the primary"),
        ({"read_only_by": "user"}, "database", "problem", "is read-only", "ALTER ROLE"),
        ({"fsync": "off"}, "database", "problem", "fsync is off", "fsync = on"),
        ({"synchronous_commit": "off"}, "database", "warning", "loses jobs", "synchronous_commit = on"),
        ({"autovacuum": "off"}, "database", "problem", "autovacuum is off", "autovacuum = on"),
        ({"missing": ["0002_flow"]}, "schema", "problem", "lacks 0002_flow", "rota migrate up"),
        ({"hidden": ["open_jobs", "tries"]}, "schema", "problem", "hides rows of open_jobs, tries", "BYPASSRLS"),
        ({"shares_sessions": True}, "pooler", "problem", "ROTA_POOLER is not set", "ROTA_POOLER=transaction"),
        ({"pooler": "transaction"}, "pooler", "note", "no pooler in transaction mode was detected", "unset it"),
        ({"lock_timeout": "0"}, "pooler", "warning", "lock_timeout is 0", "drops startup parameters"),
        ({"ahead_s": 4.0}, "clock", "warning", "4.0 s ahead of this machine's", "NTP"),
        ({"ahead_s": -4.0}, "clock", "warning", "4.0 s behind this machine's", "NTP"),
        ({"connections": 90}, "connections", "warning", "90 of 100 in use", "max_connections"),
        ({"notify_usage": 0.2}, "notifications", "warning", "20% full", "end it"),
        ({"notify_usage": 0.6}, "notifications", "problem", "60% full", "every commit that notifies fails"),
        ({"tables": [TableHealth("open_jobs", 10, 20_000)]}, "vacuum", "warning",
         "open_jobs has 20,000 dead and 10 live rows; last vacuumed never", 'VACUUM "rota".open_jobs'),
        ({"holds": [VacuumHold("session", "77", "user app, idle in transaction", 5, 400.0)]}, "vacuum", "warning",
         "session 77 (user app, idle in transaction) has been in a transaction for 7 min", "pg_terminate_backend(77)"),
        ({"holds": [VacuumHold("session", "77", "user app", 5, 4000.0)]}, "vacuum", "problem", "for 67 min", "(77)"),
        ({"holds": [VacuumHold("standby", "77", "user rep", 5, 400.0)]}, "vacuum", "warning", "a standby's query",
         "hot_standby_feedback"),
        ({"holds": [VacuumHold("prepared", "tx", "of app", 5, 400.0)]}, "vacuum", "warning", "prepared transaction tx",
         "ROLLBACK PREPARED 'tx'"),
        ({"holds": [VacuumHold("slot", "copy", "not in use", 2_000_000, None)]}, "vacuum", "warning",
         "slot copy (not in use) holds back 2,000,000 transactions", "pg_drop_replication_slot('copy')"),
    ],
)  # fmt: skip
def test_each_finding_comes_with_advice(facts: dict[str, Any], about: str, level: str, words: str, advice: str) -> None:
    (check,) = findings(**facts)
    assert (check.about, check.level) == (about, level)
    assert words in check.words
    assert advice in (check.advice or "")
    assert has_findings([check]) == (level != "note")


@pytest.mark.parametrize(
    "facts",
    [
        # A slow connection makes the measurement uncertain; it does not show that the clock is wrong.
        {"ahead_s": 4.0, "round_trip_s": 5.0},
        {"ahead_s": 1.9},
        {"connections": 89},
        {"notify_usage": 0.05},
        {"tables": [TableHealth("open_jobs", 10, 19_999)]},
        {"tables": [TableHealth("ended_jobs", 1_000_000, 1_900_000)]},
        {"holds": [VacuumHold("session", "77", "user app", 5, 299.0), VacuumHold("slot", "copy", "in use", 5, None)]},
        {"pooler": "transaction", "shares_sessions": True, "statement_timeout": "0"},
    ],
)
def test_values_within_the_thresholds_are_not_reported(facts: dict[str, Any]) -> None:
    assert findings(**facts) == []


def test_several_findings_are_all_reported() -> None:
    checks = findings(fsync="off", autovacuum="off", missing=["0009_x"], ahead_s=60.0)
    assert [check.about for check in checks] == ["database", "database", "schema", "clock"]
