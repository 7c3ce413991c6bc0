"""`rota errors`, tracebacks in `rota jobs show`, and the failed jobs that release 0.1.0 stored."""

import json
from functools import partial

import psycopg
import pytest

from rota.model.ids import Holder
from rota.queue.failures import Failure, fingerprint
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome
from tests.compat.deployment import RELEASE, Deployment
from tests.integration.rota_calls import at, folder, rota

__all__ = ["folder", "rota"]  # fixtures

BOUNCED = Failure("smtplib.SMTPException", "bounced", "Traceback:\n  File [red]mail.py\nSMTPException: \x1b[2Jbounced")
GROUP = fingerprint("mail", BOUNCED)


async def fail_twice(store, failure=BOUNCED, error="It bounced"):
    job = await store.enqueue(NewJob("mail", tenant="acme"))
    for outcome in (Outcome.RETRY, Outcome.FAILED):
        (claimed,) = await store.claim([ClaimRequest("mail", 1, 60, 2)], holder=Holder("web:1:aa"))
        await store.finish([Finish(claimed.lease, outcome, error=error, failure=failure)])
    return str(job.id)


def test_groups_are_listed_and_shown(rota):
    assert rota("errors").out == "No errors.\n"
    job_id = at(rota.dsn, fail_twice)
    assert rota("errors", "--since", "1h", "--failed").out.splitlines()[1].split()[:4] == [GROUP, "mail", "2", "1"]
    assert rota("errors", "--tenant", "other").out == "No errors match.\n"
    (group,) = json.loads(rota("errors", "--json", "--task", "mail", "--order", "TRIES").out)["groups"]
    assert (group["fingerprint"], group["error_class"], group["failed_tries"]) == (GROUP, BOUNCED.error_class, 2)
    assert json.loads(rota("errors", GROUP, "--json").out)["traceback"] == BOUNCED.traceback

    for shown in (rota("errors", GROUP.upper()).out, rota("jobs", "show", job_id).out):
        assert shown.count("\n  File [red]mail.py\nSMTPException: \\x1b[2Jbounced\n") == 1
        assert all(part in shown for part in (job_id, GROUP, "smtplib.SMTPException"))
    (job,) = json.loads(rota("jobs", "show", job_id, "--json").out)
    assert [(one["fingerprint"], one["traceback"]) for one in job["tries_kept"]] == [(GROUP, BOUNCED.traceback)] * 2


def test_the_printed_command_retries_only_that_group(rota):
    at(rota.dsn, lambda store: fail_twice(store, Failure("KeyError", "to", "Traceback")))
    job_id = at(rota.dsn, fail_twice)
    command = rota("errors", GROUP, "--tenant", "acme").out.rpartition(": rota ")[2].split()
    assert command == ["jobs", "retry", "--error-group", GROUP, "--tenant", "acme"]
    assert rota("jobs", "retry", "--failed", "--error-group", "", "--yes").status == 2
    assert rota(*command, "--yes").status == 0
    assert [job["id"] for job in rota.json("jobs", "list", "--task", "mail", "--state", "queued")["jobs"]] == [job_id]


def test_jobs_are_selected_by_their_error(rota):
    short, long = [at(rota.dsn, partial(fail_twice, error=error)) for error in ("Exit 1", "Exit 137")]
    shown = rota("errors", GROUP).out
    assert "     1       1  Exit 1\n" in shown and "     1       1  Exit 137\n" in shown
    assert [job["id"] for job in rota.json("jobs", "list", "--error", "exit 13")["jobs"]] == [long]
    assert rota("jobs", "retry", "--error-group", GROUP, "--message", "Exit 1", "--yes").status == 0
    assert [job["id"] for job in rota.json("jobs", "list", "--state", "queued")["jobs"]] == [short]
    for command in (["retry", "--state", "failed"], ["delete"], ["cancel"], ["move", "--to-queue", "slow"]):
        assert rota.json("jobs", *command, "--error", "137", "--dry-run")["matched"] == (
            command[0] in ("retry", "delete")
        )
        assert rota("jobs", *command, "--error", "", "--yes").status == 2


def test_a_bad_or_unknown_fingerprint_is_explained(rota):
    for text, message in (("nonsense", "use the 16 hex digits"), ("0" * 16, "There is no error group")):
        done = rota("errors", text)
        assert done.status != 0 and message in done.err


@pytest.mark.soak
def test_failed_jobs_of_the_first_release_are_grouped_by_the_upgrade(tmp_path, dsn):
    with psycopg.connect(dsn) as conn:
        conn.execute((RELEASE / "database.sql").read_bytes())
    with Deployment(tmp_path / "shop", dsn) as site:
        site.json("migrate", "up")
        groups = {group["kind"]: group for group in site.json("errors")["groups"]}
        ((failed,),) = site.sql("SELECT count(*) FROM rota.jobs WHERE state = 'failed'")
        assert sum(group["failed_jobs"] for group in groups.values()) == failed
        assert groups["charge"]["error_class"] == "ValueError"
        (job,) = site.json("errors", groups["charge"]["fingerprint"])["jobs"]
        assert job["error"] == "ValueError: card declined (shop.py:41)"
