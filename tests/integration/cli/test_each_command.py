"""The main use of each command whose other tests belong to CI. The commands run in this process, which is quicker."""

import json
import os
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any
from uuid import uuid4

import argon2
import pytest
from click.testing import CliRunner

from rota.cli.main import app
from rota.console.accounts.io import passwords
from rota.queue.conditions import Conditions
from rota.queue.job import ClaimRequest, NewJob, Outcome
from rota.queue.new_job import build_job
from rota.queue.payloads.noted import decoder, noted
from rota.queue.periodic import Declared, PutPeriodic
from rota.runners.agent.io.pause import is_paused
from tests.integration.queue.admin.seeding import DECLARE
from tests.integration.rota_calls import at
from tests.integration.waiting import HOLDER, Run


class Commands:
    """Runs `rota` with the words of a line and further arguments, and returns its output."""

    def __call__(self, line, *args, status=0, stdin=None):
        done = CliRunner().invoke(app, [*line.split(), *map(str, args)], input=stdin, catch_exceptions=False)
        assert done.exit_code == status, done.output
        return done.stdout

    def json(self, line, *args):
        return json.loads(self(line, *args, "--json"))

    def ids(self, options=""):
        return [job["id"] for job in self.json(f"jobs list {options}")["jobs"]]


@pytest.fixture
def rota(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith("ROTA_") and not name.startswith("ROTA_DEV_")]:
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)
    return Commands()


@pytest.fixture
def dsn(rota, migrated_dsn, monkeypatch):
    monkeypatch.setenv("ROTA_DSN", migrated_dsn)
    return migrated_dsn


def add(dsn, *jobs):
    return [str(one.id) for one in at(dsn, lambda store: store.enqueue_many(jobs))]


def add_schedule_of_the_code(dsn, name):
    schedule = PutPeriodic(name, Declared("every 86400 s"), datetime.now(UTC) + timedelta(days=1), None)
    at(dsn, lambda store: store.put_pass(schedule))


async def started(store, kind):
    await store.enqueue(NewJob(kind))
    (job,) = await store.claim([ClaimRequest(kind, 1, 300.0, 3)], holder=HOLDER)
    return Run(store, job.lease)


def test_jobs_are_found_moved_cancelled_and_deleted_by_a_filter(rota, dsn):
    add_schedule_of_the_code(dsn, "report")
    (report,) = rota.ids()
    seven, eight = add(dsn, NewJob("mail", '{"user": 7}'), NewJob("mail", '{"user": 8}'))
    at(dsn, lambda store: store.database.fetch(DECLARE))
    assert rota.ids("--payload user=7 --since 1h") == [seven]
    assert rota.ids("--older 1h") == []
    rota("jobs move --payload user=8 --to-queue slow --yes")
    assert rota.ids("--queue slow") == [eight]
    rota("jobs delete --all --dry-run")
    rota("jobs cancel --state queued --yes")
    assert set(rota.ids("--state cancelled")) == {seven, eight}
    rota("jobs delete --all --yes")
    assert rota.ids() == [report]
    assert "report" in rota("admin jobs")


def test_a_payload_is_corrected_and_a_sleep_is_ended(rota, dsn, psql):
    async def prepare(store):
        sleeper = await started(store, "order")
        await sleeper.sleep("nap", 3600)
        return await (await started(store, "mail")).end(Outcome.FAILED), await sleeper.suspend("nap")

    failed, sleeping = at(dsn, prepare)
    rota("jobs correct", failed, '{"to": "ada"}')
    rota("jobs wake", sleeping, "other", status=1)
    rota("jobs wake", sleeping, "nap")
    due = "SELECT kind, payload->>'to' FROM rota.jobs WHERE state = 'queued' AND run_after <= now() ORDER BY kind"
    assert psql(dsn, due).splitlines() == ["mail|ada", "order|"]


def test_a_correction_keeps_the_types_of_the_items_that_remain(rota, dsn, psql):
    async def prepare(store):
        await store.enqueue(build_job("price", {"items": [Decimal(1), "007", Decimal(2)]}))
        (job,) = await store.claim([ClaimRequest("price", 1, 300.0, 3)], holder=HOLDER)
        return await Run(store, job.lease).end(Outcome.FAILED)

    rota("jobs correct", at(dsn, prepare), '{"items": ["007", "2"]}')
    payload, notes = psql(dsn, "SELECT payload, payload_notes FROM rota.jobs").split("|")
    assert decoder(Any)(noted(payload, notes)) == {"items": ["007", Decimal(2)]}


def test_a_retry_includes_dependents_and_a_cancellation_children(rota, dsn):
    async def prepare(store):
        run = await started(store, "film")
        await store.enqueue(NewJob("publish", after=(run.id,)))
        await store.enqueue(NewJob("part", parent_id=run.id))
        return await run.end(Outcome.FAILED)

    film = at(dsn, prepare)
    assert len(rota.ids("--state queued")) == 1
    rota("jobs retry --dependents", film)
    assert len(rota.ids("--state queued")) == 3
    rota("jobs cancel --children", film)
    assert rota.ids("--state queued") == []


def test_a_stored_schedule_is_set_paused_run_and_deleted(rota, dsn, psql):
    rota("schedules set digest mail", '{"user": 7}', "--every", "24h")
    rota("schedules pause digest")
    assert [(one["name"], one["paused"]) for one in rota.json("schedules list")] == [("digest", True)]
    assert rota.ids("--state queued") == []
    rota("schedules run digest")
    assert psql(dsn, "SELECT kind, payload->>'user' FROM rota.open_jobs WHERE run_after <= now()") == "mail|7"
    rota("schedules resume digest")
    assert [one["paused"] for one in rota.json("schedules list")] == [False]
    rota("schedules delete digest")
    assert rota.json("schedules list") == []


def test_a_schedule_of_the_code_is_paused_and_run(rota, dsn):
    add_schedule_of_the_code(dsn, "report")
    rota("schedules pause report")
    assert [(one["name"], one["paused"]) for one in rota.json("schedules list --in-code")] == [("report", True)]
    assert rota("schedules resume report") == "report is resumed.\n"
    assert rota("schedules run report").startswith("report is due now")


def test_work_is_paused_and_resumed(rota, dsn):
    rota("pause mail --note Outage --for 2h")
    rota("pause --queue video")
    pauses = {(one["scope"], one["name"], one["note"], one["until"] is None) for one in rota.json("pause")}
    assert pauses == {("kind", "mail", "Outage", False), ("queue", "video", None, True)}
    rota("resume mail")
    assert [one["name"] for one in rota.json("pause")] == ["video"]


def test_a_key_is_listed_and_its_limit_is_changed(rota, dsn):
    def claim():
        at(dsn, lambda store: store.admit())
        return len(at(dsn, lambda store: store.claim([ClaimRequest("mail", 9, 300.0, 3)], holder=HOLDER)))

    add(dsn, *[NewJob("mail", conditions=Conditions(limit_key="acme", key_concurrency=1))] * 4)
    assert claim() == 1
    assert "acme" in rota("keys list")
    rota("keys limit acme --concurrency 3")
    assert claim() == 2


def test_an_account_and_its_token_are_managed_and_audited(rota, dsn, monkeypatch):
    monkeypatch.setattr(passwords, "_ARGON2", argon2.PasswordHasher(time_cost=1, memory_cost=8, parallelism=1))
    rota("accounts add ops --no-password --role operator --tenant acme")
    rota("accounts set ops --role admin --all-tenants")
    rota("accounts password ops", stdin="correct horse battery\n")
    (account,) = rota.json("accounts list")
    assert (account["role"], account["tenant"], account["has_password"]) == ("admin", None, True)
    rota("accounts unlock ops")
    assert "/login/link?token=" in rota("accounts link ops")
    token = rota.json("accounts token create ops --name deploy --role viewer")["token"]
    assert "deploy" in rota("accounts token list")
    assert rota("accounts token revoke", token["id"]) == "Revoked the token deploy of ops.\n"
    rota("accounts remove ops")
    assert rota.json("accounts list") == []
    actions = [entry["action"] for entry in rota.json("accounts audit")["entries"]]
    assert (actions[0], actions[-1]) == ("remove_account", "add_account")


def test_a_webhook_target_is_rotated_turned_off_and_on_and_replayed(rota, dsn, monkeypatch):
    monkeypatch.setenv("ROTA_WEBHOOK_ALLOW_PRIVATE", "127.0.0.1")
    added = rota.json("webhooks add http://127.0.0.1/hook")  # No worker runs, so nothing is sent.
    target = added["id"]
    rotated = rota("webhooks rotate", target).strip()
    assert added["secret"] != rotated == rota.json("webhooks show --secret", target)["secret"]
    rota("webhooks emit order.paid", '{"order": "A-17"}')
    (delivery,) = rota.json("webhooks deliveries", target)["deliveries"]
    assert "A-17" in rota("webhooks delivery", delivery["id"])
    rota("webhooks disable --reason Maintenance", target)
    assert "Maintenance" in rota("webhooks show", target)
    rota("webhooks enable", target)
    assert rota.json("webhooks replay", target) == {"replayed": 1}
    rota("webhooks test --wait 0", target)
    assert len(rota.json("webhooks deliveries", target)["deliveries"]) == 2


def test_objects_are_stored_listed_fetched_and_deleted(rota, tmp_path, monkeypatch):
    monkeypatch.setenv("ROTA_OBJECTS", f"folder:{tmp_path / 'objects'}")
    monkeypatch.setenv("ROTA_OBJECTS_URL", "http://127.0.0.1/objects")
    (tmp_path / "a.txt").write_text("hello")
    rota("objects put a.txt notes/")
    rota("objects sweep")
    assert "notes/a.txt" in rota("objects list notes/")
    assert "notes/a.txt?" in rota("objects url notes/a.txt")
    rota("objects get notes/a.txt copy.txt")
    assert (tmp_path / "copy.txt").read_text() == "hello"
    rota("objects delete notes/a.txt")
    assert "notes/a.txt" not in rota("objects list")


def test_a_runner_is_paused_and_resumed(rota, tmp_path, monkeypatch):
    monkeypatch.setenv("ROTA_RUNNER_STATE", str(tmp_path))
    rota("runner pause")
    assert is_paused(tmp_path)
    rota("runner resume")
    assert not is_paused(tmp_path)


def test_the_grants_of_an_enqueuer_let_it_enqueue(rota, dsn, psql):
    role = f"enqueuer_{uuid4().hex}"
    psql(dsn, f"CREATE ROLE {role} LOGIN")
    try:
        rota("migrate grants --for enqueuer --apply", role)
        psql(dsn.replace("//rota@", f"//{role}@"), "SELECT rota.enqueue('mail')")
        assert psql(dsn, f"SELECT has_table_privilege('{role}', 'rota.ended_jobs', 'DELETE')") == "f"
    finally:
        psql(dsn, f"DROP OWNED BY {role}; DROP ROLE {role}")
    assert psql(dsn, "SELECT kind FROM rota.jobs") == "mail"


def test_a_limit_is_set_and_reset(rota, dsn, psql):
    psql(dsn, "INSERT INTO rota.declared_kinds VALUES ('mail', '{default}', '{}')")
    rota("limit mail --rate 17/s")
    assert "17" in rota("limit")
    rota("limit mail --reset")
    assert "mail" not in rota("limit")


def test_a_sanitized_copy_has_no_jobs_and_is_paused(rota, dsn, psql):
    psql(dsn, "SELECT rota.enqueue('mail')")
    rota("sanitize --force", psql(dsn, "SELECT current_database()"))
    assert rota.ids() == []
    assert [pause["scope"] for pause in rota.json("pause")] == ["all"]
