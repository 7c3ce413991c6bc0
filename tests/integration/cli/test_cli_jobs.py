"""`rota jobs`: listing, showing, retrying, cancelling and moving jobs."""

import contextlib
import json
import os
import re
import subprocess
import termios
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest

from rota.model.ids import Holder, JobId
from rota.queue.history.retention import Rule
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, open_key
from tests.integration.programs import (
    ROTA,
)
from tests.integration.rota_calls import Rota, at, folder, refused, rota
from tests.postgres_servers import Psql

pytestmark = pytest.mark.ci

__all__ = ["folder", "rota"]  # fixtures

# --- jobs list ---

HOLDER = Holder("there:7:ab12")


@dataclass(frozen=True, slots=True)
class SampleJobs:
    """One job in each state, oldest first."""

    queued: JobId
    leased: JobId
    done: JobId
    failed: JobId
    cancelled: JobId
    waiting: JobId


async def add_sample_jobs(store: Store) -> SampleJobs:
    """Enqueues the six jobs hours apart, with different kinds and tenants."""
    now = datetime.now(UTC)

    async def add(kind: str, hours: float, **values: Any) -> JobId:
        added = await store.enqueue(NewJob(kind, **values), now=now - timedelta(hours=hours))
        return added.id

    ids = SampleJobs(
        await add("resize", 50, tenant="acme", priority=3, payload='{"path": "a.mp4"}'),
        await add("build", 40, tenant="acme"),
        await add("mail", 30, tenant="globex"),
        await add("scan", 20, dedupe=open_key("scan:1")),
        await add("report", 10),
        await add("later", 1, delay_s=4 * 3600.0),
    )
    (leased,) = await store.claim([ClaimRequest("build", 1, 300, 3)], holder=HOLDER)
    assert leased.id == ids.leased
    (mail,) = await store.claim([ClaimRequest("mail", 1, 300, 3)], holder=HOLDER)
    (scan,) = await store.claim([ClaimRequest("scan", 1, 300, 3)], holder=HOLDER)
    await store.finish(
        [
            Finish(mail.lease, Outcome.DONE, result='{"sent": [1, 2.5, null]}'),
            Finish(scan.lease, Outcome.FAILED, error="disk \x1b[31mfull\x1b[0m <b>&[red]\nsecond line"),
        ]
    )
    await store.cancel([ids.cancelled], reason="not wanted")
    return ids


def shown_ids(answer: Any) -> list[JobId]:
    return [JobId(UUID(job["id"])) for job in answer["jobs"]]


@pytest.mark.soak
def test_jobs_are_found_by_kind_state_tenant_and_age(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    newest_first = [ids.waiting, ids.cancelled, ids.failed, ids.done, ids.leased, ids.queued]
    expected: dict[tuple[str, ...], list[JobId]] = {
        (): newest_first,
        ("--task", "mail"): [ids.done],
        ("--task", "mail", "--task", "later"): [ids.waiting, ids.done],
        ("--task", "mail", "--state", "failed"): [],
        ("--state", "failed"): [ids.failed],
        ("--state", "queued", "--state", "leased"): [ids.waiting, ids.leased, ids.queued],
        ("--state", "done", "--state", "cancelled", "--state", "expired"): [ids.cancelled, ids.done],
        ("--tenant", "acme"): [ids.leased, ids.queued],
        ("--tenant", "acme", "--state", "leased"): [ids.leased],
        ("--tenant", "ACME"): [],
        ("--older", "35h"): [ids.leased, ids.queued],
        ("--since", "35h"): [ids.waiting, ids.cancelled, ids.failed, ids.done],
        ("--older", "15h", "--since", "2d", "--task", "scan"): [ids.failed],
        ("--since", "0"): [],
        ("--limit", "2"): newest_first[:2],
    }
    answers = rota.each(*(("jobs", "list", "--json", *options) for options in expected))
    for (options, wanted), done in zip(expected.items(), answers, strict=True):
        assert (done.status, done.err) == (0, ""), options
        assert shown_ids(json.loads(done.out)) == wanted, options


def test_a_list_has_one_line_per_job(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    done = rota("jobs", "list")
    assert (done.status, done.err) == (0, "")
    head, *lines = done.out.splitlines()
    assert head.split() == ["id", "task", "state", "tries", "added", "details"]
    cells = [line.split(maxsplit=4) for line in lines]
    assert [cell[:4] for cell in cells] == [
        [str(ids.waiting), "later", "scheduled", "0/–"],
        [str(ids.cancelled), "report", "cancelled", "0/–"],
        [str(ids.failed), "scan", "failed", "1/3"],
        [str(ids.done), "mail", "done", "1/3"],
        [str(ids.leased), "build", "running", "1/3"],
        [str(ids.queued), "resize", "queued", "0/–"],
    ]
    details = [cell[4] for cell in cells]
    assert details[0] == "60 min ago  due in 3 h"
    assert details[1] == "10 h ago    not wanted"
    assert details[2] == "20 h ago    disk \\x1b[31mfull\\x1b[0m <b>&[red] second line"
    assert details[3].startswith("30 h ago    took ")
    assert details[4].startswith(f"40 h ago    on {HOLDER}, last progress ")
    assert details[5] == "2 d ago"
    empty, none = rota.each(
        ("jobs", "list", "--task", "nothing"), ("jobs", "list", "--schema", "rota", "--tenant", "x")
    )
    assert (empty.out, none.out) == ("No matching jobs.\n", "No matching jobs.\n")


def test_list_and_show_print_json(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    listed = rota.json("jobs", "list", "--state", "done")
    assert set(listed) == {"jobs", "next"} and listed["next"] is None
    (short,) = listed["jobs"]
    (whole,) = rota.json("jobs", "show", str(ids.done))
    assert set(short) == {
        "id", "kind", "tenant", "priority", "state", "place", "tries", "max_tries", "run_after", "created_at",
        "started_at", "finished_at", "heartbeat_at", "lease_until", "lease_epoch", "leased_by", "dedupe_key",
        "dedupe_scope", "last_error", "progress", "cancel_asked_at", "now", "parent_id", "batch_id", "timeout_s",
        "waiting_for", "compensation_asked_at", "substate", "queue", "expires_at", "order_key", "limit_key",
        "key_concurrency", "key_rate_count", "key_rate_s", "key_stage",
    }  # fmt: skip
    assert set(whole) - set(short) == {
        "payload",
        "metadata",
        "result",
        "trace",
        "execution_id",
        "tries_kept",
        "steps",
        "signals",
        "related",
        "messages",
        "rejected",
        "stream",
    }
    assert {**short, "now": 0} == {**{name: whole[name] for name in short}, "now": 0}
    assert (whole["id"], whole["kind"], whole["state"], whole["tries"]) == (str(ids.done), "mail", "done", 1)
    assert (whole["payload"], whole["result"]) == ({}, {"sent": [1, 2.5, None]})
    for name in ("run_after", "created_at", "started_at", "finished_at", "now"):
        assert datetime.fromisoformat(whole[name]).tzinfo is not None
    (failed,) = rota.json("jobs", "show", str(ids.failed))
    assert failed["last_error"] == "disk \x1b[31mfull\x1b[0m <b>&[red]\nsecond line"
    assert (failed["dedupe_key"], failed["dedupe_scope"]) == ("scan:1", "open")


def test_a_job_is_shown_even_if_python_cannot_parse_its_payload(rota: Rota, psql: Psql) -> None:
    """A database can have such payloads from an earlier release."""
    digits, deep = '{"n": ' + "9" * 6000 + "}", "[" * 2000 + "]" * 2000
    ids = [psql(rota.dsn, "SELECT id FROM rota.enqueue('odd')") for _ in range(3)]
    for job_id, payload in zip(ids, (digits, deep, "3"), strict=True):
        psql(rota.dsn, f"UPDATE rota.open_jobs SET payload = '{payload}' WHERE id = '{job_id}'")
    shown = rota.json("jobs", "show", *ids)
    assert [job["payload"] for job in shown] == [digits, deep, 3]
    assert len(rota.json("jobs", "list", "--task", "odd")["jobs"]) == 3


def test_paging_is_stable_while_jobs_are_added_and_deleted(rota: Rota) -> None:
    async def add(store: Store) -> list[JobId]:
        return [new.id for new in await store.enqueue_many([NewJob("page") for _ in range(9)])]

    def delete(*ids: JobId) -> Callable[[Store], Awaitable[Any]]:
        async def work(store: Store) -> None:
            await store.cancel(ids)
            await store.prune(Rule(None, False, 0))

        return work

    old = at(rota.dsn, add)[::-1]
    first = rota.json("jobs", "list", "--limit", "3")
    assert shown_ids(first) == old[:3] and first["next"] == str(old[2])
    new = at(rota.dsn, add)
    at(rota.dsn, delete(old[2], old[4], new[0]))
    second = rota.json("jobs", "list", "--limit", "3", "--cursor", first["next"])
    assert shown_ids(second) == [old[3], old[5], old[6]], "the cursor's job and one job of the page were deleted"
    third = rota.json("jobs", "list", "--limit", "3", "--cursor", second["next"])
    assert shown_ids(third) == old[7:] and third["next"] is None
    digits = rota.json("jobs", "list", "--limit", "3", "--cursor", str(old[3])[:18])
    assert shown_ids(digits) == [old[5], old[6], old[7]], "the first digits are enough"
    last = rota.json("jobs", "list", "--limit", "3", "--cursor", str(old[8]))
    assert last == {"jobs": [], "next": None}


def test_a_full_page_prints_the_option_for_the_next(rota: Rota, psql: Psql) -> None:
    psql(rota.dsn, "SELECT count(rota.enqueue('page')) FROM generate_series(1, 25)")
    lines = rota("jobs", "list").out.splitlines()
    assert len(lines) == 22 and lines[-1].startswith("More: --cursor ")
    rest = rota("jobs", "list", *lines[-1].removeprefix("More: ").split()).out.splitlines()
    assert len(rest) == 6 and not rest[-1].startswith("More")


@pytest.mark.soak
def test_ids_are_not_wrapped_on_a_narrow_terminal(rota: Rota, psql: Psql) -> None:
    psql(rota.dsn, "SELECT count(rota.enqueue('page')) FROM generate_series(1, 2)")
    listed = on_terminal([*ROTA, "jobs", "list", "--limit", "1"], rota, columns=30).splitlines()
    more = next(line for line in listed if "--cursor" in line)
    (job_id,) = re.findall(r"--cursor ([0-9a-f-]{36})", more)
    assert job_id in on_terminal([*ROTA, "jobs", "show", job_id], rota, columns=30)


def on_terminal(argv: list[str | Path], rota: Rota, *, columns: int) -> str:
    """Returns what a command prints on a terminal of this width."""
    ours, theirs = os.openpty()
    with os.fdopen(ours, "rb", buffering=0) as screen:
        termios.tcsetwinsize(theirs, (24, columns))
        environ = {"PATH": os.environ["PATH"], "TERM": "xterm", "ROTA_DSN": rota.dsn}
        with subprocess.Popen(argv, cwd=rota.folder, env=environ, stdout=theirs, stderr=theirs) as program:
            os.close(theirs)
            shown = b""
            with contextlib.suppress(OSError):  # Linux raises EIO when the other end has closed the terminal
                while part := screen.read(65_536):
                    shown += part
        assert program.returncode == 0, shown
    return shown.decode()


# --- jobs show ---


def test_a_job_is_shown_by_its_id_or_its_first_digits(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    text = str(ids.failed)
    forms = [text, text[:18], text[:13], text.replace("-", "").upper(), f" {text[:20]}"]
    shown = rota.each(*(("jobs", "show", form) for form in forms))
    assert [done.out.splitlines()[0] for done in shown] == [text] * len(forms)
    facts = {line[:15].strip(): line[15:].strip() for line in shown[0].out.splitlines()[1:]}
    assert facts["task"] == "scan" and facts["state"] == "failed" and facts["tries"] == "1 of 3"
    assert facts["key"] == "scan:1 (open)"
    assert facts["error"] == "disk \\x1b[31mfull\\x1b[0m <b>&[red] second line"
    assert facts["added"].endswith(" UTC (20 h ago)")
    assert "due" not in facts and "result" not in facts
    both = rota("jobs", "show", str(ids.queued), str(ids.done)).out.split("\n\n")
    assert [part.split()[0] for part in both] == [str(ids.queued), str(ids.done)]


def test_an_ambiguous_unknown_or_invalid_id_is_rejected(rota: Rota, psql: Psql) -> None:
    psql(
        rota.dsn,
        "SELECT rota.enqueue('twin', at => ('2026-01-01 00:00:00.00000' || n)::timestamptz) "
        "FROM generate_series(1, 2) AS n",
    )
    (one, other) = rota.json("jobs", "list")["jobs"]
    prefix = one["id"][:13]
    assert other["id"].startswith(prefix), "added in one millisecond"
    ambiguous, none, whole, short, long, letters = rota.each(
        ("jobs", "show", prefix),
        ("jobs", "show", "00000000"),
        ("jobs", "show", one["id"][:-8] + "0" * 8),
        ("jobs", "show", "0123456"),
        ("jobs", "retry", "0" * 33),
        ("jobs", "cancel", "not-an-id"),
    )
    both = f"{one['id']} and {other['id']}"
    refused(ambiguous, f"More than one job begins with {prefix}, such as {both}: give more digits.", status=2)
    refused(none, "There is no job 00000000.", status=1)
    refused(whole, "There is no job", status=1)
    refused(short, "Invalid job id '0123456': give the id, or at least its first 8 digits.", status=2)
    refused(long, "Invalid job id", status=2)
    refused(letters, "Invalid job id 'not-an-id'", status=2)


# --- jobs retry and cancel ---


@pytest.mark.soak
def test_retry_requeues_eligible_jobs_and_exits_with_1_for_others(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    for name, status, words in (
        ("failed", 0, "is queued"), ("failed", 0, "is queued"), ("cancelled", 0, "is queued"),
        ("waiting", 0, "is queued"), ("done", 1, "is done; enqueue a new job to do it again"),
        ("leased", 1, "is running and was not changed"),
    ):  # fmt: skip
        done = rota("jobs", "retry", str(getattr(ids, name)))
        assert (done.status, done.out, done.err) == (status, f"{getattr(ids, name)} {words}\n", ""), name
    (again,) = rota.json("jobs", "show", str(ids.failed))
    assert (again["state"], again["tries"]) == ("queued", 0)
    both = rota("jobs", "retry", str(ids.failed), str(ids.done), "--json")
    assert both.status == 1
    assert json.loads(both.out) == [
        {"id": str(ids.failed), "outcome": "queued", "holder": None},
        {"id": str(ids.done), "outcome": "done", "holder": None},
    ]


def test_a_job_whose_key_another_job_holds_is_not_retried(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    holder = at(rota.dsn, lambda store: store.enqueue(NewJob("scan", dedupe=open_key("scan:1")))).id
    done = rota("jobs", "retry", str(ids.failed))
    assert (done.status, done.out) == (1, f"{ids.failed} was not retried: job {holder} holds its key\n")
    assert rota.json("jobs", "retry", str(ids.failed))[0]["holder"] == str(holder)


def test_cancel_handles_queued_running_and_ended_jobs(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    queued, leased, ended = rota.each(
        ("jobs", "cancel", str(ids.queued), "--reason", "no longer"),
        ("jobs", "cancel", str(ids.leased)),
        ("jobs", "cancel", str(ids.done)),
    )
    assert (queued.status, queued.out) == (0, f"{ids.queued} is cancelled\n")
    assert (leased.status, leased.out) == (0, f"{ids.leased} is running on {HOLDER}, which was asked to stop it\n")
    assert (ended.status, ended.out) == (1, f"{ids.done} has already ended: done\n")
    (shown, asked) = rota.json("jobs", "show", str(ids.queued), str(ids.leased))
    assert (shown["state"], shown["last_error"]) == ("cancelled", "no longer")
    assert asked["state"] == "leased" and asked["cancel_asked_at"] is not None
    mixed = rota("jobs", "cancel", str(ids.waiting), str(ids.queued), "--json")
    assert (mixed.status, json.loads(mixed.out)) == (
        1,
        [{"id": str(ids.waiting), "state": "cancelled"}, {"id": str(ids.queued), "state": "cancelled"}],
    )


def test_cancel_with_children_counts_them(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)

    async def add_children(store: Store) -> JobId:
        await store.enqueue(NewJob("child", parent_id=ids.done))
        return (await store.enqueue(NewJob("child", parent_id=ids.done))).id

    child = at(rota.dsn, add_children)
    only_parent, family = rota("jobs", "cancel", str(ids.done)), rota("jobs", "cancel", str(ids.done), "--children")
    assert (only_parent.status, family.status) == (1, 0)
    assert family.out.splitlines()[1] == "Their children: 2 cancelled, 0 running and asked to stop"
    (shown,) = rota.json("jobs", "show", str(child))
    assert (shown["state"], shown["parent_id"]) == ("cancelled", str(ids.done))
    assert re.search(rf"^parent +{ids.done}$", rota("jobs", "show", str(child)).out, re.MULTILINE)


def test_move_changes_queued_jobs_and_exits_with_1_for_others(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    moved, later, leased, ended, nothing, no_age = rota.each(
        ("jobs", "move", str(ids.queued), "--priority", "50"),
        ("jobs", "move", str(ids.waiting), "--delay", "0s"),
        ("jobs", "move", str(ids.leased), "--priority", "1"),
        ("jobs", "move", str(ids.done), "--priority", "1"),
        ("jobs", "move", str(ids.queued)),
        ("jobs", "move", str(ids.queued), "--delay", "soon"),
    )
    assert (moved.status, moved.out) == (0, f"{ids.queued} was moved\n")
    assert (later.status, later.out) == (0, f"{ids.waiting} was moved\n")
    assert (leased.status, leased.out) == (1, f"{ids.leased} is running on {HOLDER} and was not changed\n")
    assert (ended.status, ended.out) == (1, f"{ids.done} has already ended: done\n")
    refused(nothing, "Nothing to change: give --to-queue, --priority or --delay.", status=2)
    refused(no_age, "--delay: 'soon' is not a valid age", status=2)
    (queued, waiting) = rota.json("jobs", "show", str(ids.queued), str(ids.waiting))
    assert queued["priority"] == 50
    assert datetime.fromisoformat(waiting["run_after"]) <= datetime.fromisoformat(waiting["now"])


def test_one_bad_id_among_good_ones_changes_nothing(rota: Rota) -> None:
    ids = at(rota.dsn, add_sample_jobs)
    refused(rota("jobs", "cancel", str(ids.queued), "00000000"), "There is no job 00000000", status=1)
    assert rota.json("jobs", "show", str(ids.queued))[0]["state"] == "queued"
