"""The checks of `rota doctor` for workers and jobs."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from rota.model.ids import Holder
from rota.queue.fleet.servers import OrphanKind, ServerRow
from rota.queue.monitor.fleet_health import FleetHealth, examine_fleet
from rota.queue.monitor.health import Check, Level
from rota.queue.monitor.silent_workers import SilentWorker
from rota.queue.pause import Pause, PauseScope
from rota.settings import Settings
from rota.settings.shared import shared_values

NOW = datetime(2026, 12, 1, 12, 0, tzinfo=UTC)


def ago(seconds: float) -> datetime:
    return NOW - timedelta(seconds=seconds)


ONE = ServerRow(
    Holder("web-1:1:a"),
    "web-1",
    1,
    "1.0",
    "all",
    {"film": 4},
    {},
    running={},
    draining=False,
    started_at=ago(600),
    seen_at=ago(3),
    live=True,
)
TWO = replace(ONE, holder=Holder("web-2:1:b"))
HEALTHY = FleetHealth(NOW, servers=[ONE, TWO], due=3)


def findings(**facts: Any) -> list[Check]:
    return [check for check in examine_fleet(replace(HEALTHY, **facts)) if check.level is not Level.OK]


def test_healthy_workers_pass_every_check() -> None:
    assert [(check.about, check.words) for check in examine_fleet(HEALTHY)] == [
        ("servers", "2 live"),
        ("kinds", "every task with due jobs has a live worker"),
        ("leases", "none has expired"),
    ]


@pytest.mark.parametrize(
    ("facts", "about", "level", "words", "advice"),
    [
        ({"servers": []}, "servers", "problem", "no worker is running, and 3 jobs are due", "rota worker"),
        ({"servers": [], "due": 0}, "servers", "note", "no worker is running, and 0 jobs are due", "rota worker"),
        ({"servers": [ONE, replace(TWO, settings={"lease_s": "60"})]}, "servers", "warning",
         "settings: lease_s is 60 on web-2:1:b and the default on web-1:1:a", "the same settings"),
        ({"servers": [ONE, replace(TWO, version="1.1")]}, "servers", "warning",
         "different versions of Rota: 1.0: web-1:1:a | 1.1: web-2:1:b", "rollout"),
        ({"servers": [ONE, replace(TWO, live=False, seen_at=ago(90), settings={"lease_s": "6"})],
          "silent": [SilentWorker(TWO, 90)]}, "servers", "note",
         "stopped reporting without shutting down: web-2:1:b (90 s ago)", "when their leases expire"),
        ({"orphans": [OrphanKind("report", ago(600), is_pass=False)]}, "kinds", "warning",
         "no live worker runs the task report, and its oldest job has been due for 10 min", "check the name"),
        ({"orphans": [OrphanKind("nightly", ago(-600), is_pass=True)]}, "kinds", "warning",
         "no live worker runs the schedule nightly", "serves its queue"),
        ({"overdue": {"film": 2, "sound": 1}}, "leases", "warning",
         "leases have expired and were not recovered: 2 of film, 1 of sound", "once a second"),
        ({"pauses": [Pause(PauseScope.KIND, "film", "bad codec", "ann", ago(60), ago(-60))]}, "pauses", "note",
         "task film is paused by ann until 2026-12-01 12:01 UTC: bad codec", ""),
        ({"pauses": [Pause(PauseScope.ALL, "", None, "ann", ago(60), None)]}, "pauses", "note",
         "everything is paused by ann until it is resumed", ""),
    ],
)  # fmt: skip
def test_each_finding_comes_with_advice(facts: dict[str, Any], about: str, level: str, words: str, advice: str) -> None:
    (check,) = findings(**facts)
    assert (check.about, check.level) == (about, level)
    assert check.words.endswith(words)
    assert advice in (check.advice or "")


def test_without_any_worker_the_kinds_are_not_reported_individually() -> None:
    checks = findings(servers=[], orphans=[OrphanKind("report", ago(600), is_pass=False)])
    assert [check.about for check in checks] == ["servers"]


def differences(*settings: Settings) -> list[str]:
    servers = [
        replace(ONE, holder=Holder(f"w{number}"), settings=shared_values(one)) for number, one in enumerate(settings)
    ]
    return [check.words.removeprefix("workers have different settings: ") for check in findings(servers=servers)]


@pytest.mark.parametrize(
    ("one", "other", "words"),
    [
        ({"lease_s": 60.0, "poll_s": 0.5}, {"lease_s": 90, "poll_s": 0.5}, ["lease_s is 60 on w0 and 90 on w1"]),
        ({"prefetch": False, "roles": {"api": ("a", "b")}}, {},
         ["prefetch is false on w0 and the default on w1; roles.api is a,b on w0 and the default on w1"]),
        ({"limits": {"ROTA_LIMIT_MAIL": 1, "mail": 2}}, {"limits": {"mail": 2}},
         ["ROTA_LIMIT_MAIL is 1 on w0 and 2 on w1"]),
        ({"objects_endpoint": "https://ann:hunter2@s3"}, {},
         ["objects_endpoint is https://ann:…@s3 on w0 and the default on w1"]),
        ({"limits": {"mail": 2}}, {"limits": {"ROTA_LIMIT_MAIL": 2}}, []),
        ({"lease_s": 60, "pipe_host": "a", "log_level": "debug"}, {"lease_s": 60.0, "pipe_host": "b"}, []),
    ],
)  # fmt: skip
def test_the_settings_that_differ_are_named(one: dict[str, Any], other: dict[str, Any], words: list[str]) -> None:
    assert differences(Settings(**one), Settings(**other)) == words


def test_a_worker_is_left_out_for_the_settings_that_its_user_does_not_choose() -> None:
    celerys = replace(
        ONE, holder=Holder("c"), settings={"prefetch": "false"}, uncompared_settings=("prefetch", "roles")
    )
    plain = replace(ONE, holder=Holder("a"), settings={"roles.api": "mail"})
    assert findings(servers=[celerys, plain]) == []
    changed = replace(plain, holder=Holder("b"), settings={"roles.api": "mail", "prefetch": "false", "poll_s": "2"})
    (check,) = findings(servers=[celerys, plain, changed])
    assert check.words.endswith("poll_s is 2 on b and the default on c, a; prefetch is false on b and the default on a")


def test_a_task_that_the_workers_of_its_queue_lack_is_a_problem() -> None:
    (check,) = findings(orphans=[OrphanKind("report", ago(600), False, tuple("abcdefg"), is_unknown=True)])
    assert check.level is Level.PROBLEM
    assert check.words.startswith("workers of the queues a, b, c, d, e and 2 more are running, but none has the task")
    assert check.advice.startswith("Import the task")


def test_a_secret_is_named_without_its_value() -> None:
    (words,) = differences(Settings(exec_token="hunter2"), *[Settings(exec_token="hunter3")] * 5)
    assert words.startswith("exec_token is secret #") and "hunter" not in words
    assert "on w0" in words and "on w1, w2, w3 (and 2 more)" in words
