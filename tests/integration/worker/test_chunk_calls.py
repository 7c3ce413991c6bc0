"""Chunk tasks on real workers. The rule: each job ends as it would if the function had been called with it alone."""

import itertools
import json
import re
import shutil
import signal
from pathlib import Path

import pytest

from tests.integration.programs import until
from tests.integration.sites import Site

PROGRAM = Path(__file__).with_name("chunk_program.py")
FAST = {"ROTA_POLL_S": "0.05", "ROTA_CANCEL_GRACE_S": "0.5"}
PLACES = ["in_loop", "in_thread", "in_child"]
REPORTING = """
import sentry_sdk
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider, export

def note(*values):
    with open("reports", "a") as reports:
        reports.write(json.dumps(values) + "\\n")

class Events(sentry_sdk.transport.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            note(event["tags"]["job_id"], event["exception"]["values"][-1]["type"])

class Spans(export.SpanExporter):
    def export(self, spans):
        for span in spans:
            note(span.attributes["messaging.message.id"], span.status.status_code.name)

sentry_sdk.init("http://key@127.0.0.1/1", transport=Events, auto_enabling_integrations=False)
trace.set_tracer_provider(provider := TracerProvider())
provider.add_span_processor(export.SimpleSpanProcessor(Spans()))
"""
KEYS = itertools.count()
PLACE_OR_SIZE = re.compile(r" \(\S+\)$|_[18]\b")


@pytest.fixture(scope="module")
def shared(default_server, tmp_path_factory):
    """A site with a worker. Each test waits only for its own jobs."""
    folder = tmp_path_factory.mktemp("chunks") / "site"
    with default_server.database(template=default_server.template()) as dsn, Site(folder, dsn, FAST) as site:
        shutil.copy(PROGRAM, folder / "shop.py")
        site.log = site.worker()
        yield site


@pytest.fixture
def own(site):
    shutil.copy(PROGRAM, site.folder / "shop.py")
    site.environ |= FAST
    return site


class Jobs:
    """Jobs that are enqueued together, under a tenant of their own. Their priorities keep them in order."""

    def __init__(self, site, task, actions, *, timeouts=None, traces=None):
        self.site, self.tenant = site, f"t{next(KEYS)}"
        self.keys = [f"{self.tenant}-{index}" for index in range(len(actions))]
        items = [{"do": do, "key": key} for do, key in zip(actions, self.keys, strict=True)]
        rows = site.sql(
            """SELECT (rota.enqueue(%s, payload, -n::integer, tenant => %s, timeout_s => timeout_s, trace => trace)).id
               FROM unnest(%s::jsonb[], %s::float8[], %s::text[])
                   WITH ORDINALITY AS given (payload, timeout_s, trace, n)""",
            task,
            self.tenant,
            [json.dumps({"item": item}) for item in items],
            timeouts,
            traces,
        )
        self.ids = [job_id for (job_id,) in rows]

    def rows(self, columns):
        query = (
            f"SELECT {columns} FROM unnest(%s) WITH ORDINALITY AS given (id, n) JOIN rota.jobs USING (id) ORDER BY n"
        )
        return self.site.sql(query, self.ids)

    def ends(self):
        """Waits for the jobs, and returns the state, the tries, and the result or the error of each."""
        self.site.outcomes(f"tenant = '{self.tenant}'")
        rows = self.rows("state, tries, result, CASE WHEN state = 'failed' THEN last_error END")
        return [
            (state, tries, result or (error and PLACE_OR_SIZE.sub("", error))) for state, tries, result, error in rows
        ]

    def calls(self):
        """Returns the positions of the items of each call so far."""
        path = self.site.folder / "calls"
        lines = path.read_text().split("\n")[:-1] if path.exists() else []
        return [[self.keys.index(key) for key in keys] for keys in map(json.loads, lines) if keys[0] in self.keys]

    def wait_for_call(self, position):
        until(lambda: any(position in call for call in self.calls()), "the item is in a call")

    def let_go(self, position):
        (self.site.folder / f"{self.keys[position]}.go").touch()

    def cancel(self, position):
        self.site.sql("SELECT rota.cancel_jobs(ARRAY[%s], NULL, NULL, false)", self.ids[position])


def done(do="ok", tries=1):
    return "done", tries, {"did": do}


def alone_and_together(site, place, actions, **options):
    return Jobs(site, f"{place}_1", actions, **options), Jobs(site, f"{place}_8", actions, **options)


@pytest.mark.parametrize("place", PLACES)
def test_an_entry_affects_only_its_job(shared, place):
    actions = ["ok", "error", "final error", "fail", "cancelled", "snooze", "again", "unstorable"]
    alone, together = alone_and_together(shared, place, actions)
    assert together.ends() == alone.ends()
    assert together.ends()[:7] == [
        done(),
        ("failed", 2, "ValueError: bad entry"),
        ("failed", 1, "KeyError: 'bad key'"),
        ("failed", 1, "refused"),
        ("cancelled", 1, None),
        done("snooze"),
        done(),
    ]
    assert together.ends()[7][:2] == ("failed", 1)
    assert sorted(together.calls()[0]) == list(range(8))
    assert sum(0 in call for call in together.calls()) == 1


@pytest.mark.parametrize("place", PLACES)
def test_a_bad_item_fails_no_other(shared, place):
    expected = {
        "raise": (2, "ValueError: bad item"),
        "raise fail": (1, "refused"),
        "omit": (2, "ValueError: The chunk task returned 0 entries for 1 items"),
        "raise cancellation": (2, ""),
        "cancel and raise": (2, "ValueError: bad item"),
        "step": (1, "StepError: "),
        "id": (1, "StepError: The chunk task"),
        7: (1, "Invalid argument for task"),
    }
    if place == "in_child":
        expected["exit"] = (2, "The child process ended in the middle of the job (exit status 3)")
    cases = {bad: alone_and_together(shared, place, ["ok", bad, "ok"]) for bad in expected}
    for bad, (alone, together) in cases.items():
        first, (state, tries, error), last = together.ends()
        assert (first, state, tries, last) == (done(), "failed", expected[bad][0], done()), bad
        assert error.startswith(expected[bad][1])
        assert alone.ends() == together.ends()


@pytest.mark.parametrize("place", PLACES)
def test_a_snooze_of_the_call_uses_no_try(shared, place):
    assert Jobs(shared, f"{place}_8", ["ok", "raise snooze"]).ends() == [done(), done("raise snooze")]


@pytest.mark.parametrize("place", ["in_loop", "in_child"])
def test_a_timeout_fails_only_the_job_that_exceeds_it_alone(shared, place):
    alone, together = alone_and_together(shared, place, ["ok", "hang", "ok"], timeouts=[None, 0.1, 600.0])
    assert together.ends() == alone.ends()
    assert together.ends() == [done(), ("failed", 2, "JobTimeout: The job exceeded its timeout of 0.1 s"), done()]


def test_a_cancel_ends_only_its_job(shared):
    cases = [jobs for place in PLACES for jobs in alone_and_together(shared, place, ["ok", "hang", "ok"])]
    for jobs in cases:
        jobs.wait_for_call(1)
        jobs.cancel(1)
    for jobs in cases:
        assert jobs.ends() == [done(), ("cancelled", 1, None), done()]
    for together in cases[1::2]:
        assert together.calls() == [[0, 1, 2], [0, 2]]
        assert together.rows("lease_epoch") == [(1,)] * 3


@pytest.mark.parametrize("place", ["in_loop", "in_child"])
def test_a_cancelled_job_gets_no_result_from_a_call_that_finishes_for_the_others(shared, place):
    jobs = Jobs(shared, f"{place}_8", ["ok", "wait"])
    jobs.wait_for_call(1)
    later = Jobs(shared, "in_loop_1", ["hang"])
    later.wait_for_call(0)
    jobs.cancel(0)
    # Once this job has ended, the worker knows of the first cancel too.
    later.cancel(0)
    later.ends()
    jobs.let_go(1)
    assert jobs.ends() == [("cancelled", 1, None), done("wait")]


def test_a_cancelled_job_keeps_its_lease_while_a_call_has_its_item(shared):
    jobs = Jobs(shared, "in_thread_8", ["wait", "ok"])
    jobs.wait_for_call(1)
    jobs.cancel(1)
    until((shared.folder / f"{jobs.keys[0]}.stopping").exists, "the call is asked to stop")
    assert jobs.rows("state") == [("leased",)] * 2
    jobs.let_go(0)
    assert jobs.ends() == [done("wait"), ("cancelled", 1, None)]


def test_a_job_that_waits_for_its_half_is_cancelled_at_once(shared):
    jobs = Jobs(shared, "in_loop_8", ["wait", "ok", "ok", "hang"], timeouts=[None, None, None, 0.1])
    until(lambda: [0, 1] in jobs.calls(), "the first half is called")
    jobs.cancel(3)
    shared.outcomes(f"id = '{jobs.ids[3]}'")
    jobs.let_go(0)
    assert jobs.ends() == [done("wait"), done(), done(), ("cancelled", 1, None)]
    assert jobs.calls()[-2:] == [[0, 1], [2]]


def test_a_lost_lease_stops_the_call_and_costs_the_others_no_try(shared):
    jobs = Jobs(shared, "renews", ["ok", "hang", "ok"])
    jobs.wait_for_call(1)
    shared.sql("UPDATE rota.open_jobs SET lease_epoch = 9, leased_by = 'other' WHERE id = %s", jobs.ids[1])
    shared.outcomes(f"id IN ('{jobs.ids[0]}', '{jobs.ids[2]}')")
    assert jobs.rows("state, tries, lease_epoch") == [("done", 1, 1), ("leased", 1, 9), ("done", 1, 1)]


def test_the_leases_of_a_waiting_half_are_renewed(shared):
    jobs = Jobs(shared, "renews", ["wait", "ok", "ok", "hang"], timeouts=[None, None, None, 0.1])
    until(lambda: [0, 1] in jobs.calls(), "the first half is called")
    for _ in range(2):
        before = jobs.rows("lease_until")[2]
        until(lambda: jobs.rows("lease_until")[2] > before, "the lease is renewed")  # noqa: B023
    jobs.cancel(3)
    jobs.let_go(0)
    jobs.ends()


def test_a_stall_fails_only_the_job_that_stalls_alone(shared):
    jobs = Jobs(shared, "short_lease", ["ok", "hang"])
    shared.outcomes(f"id = '{jobs.ids[0]}'")
    jobs.let_go(1)
    assert jobs.ends()[0] == done()
    assert jobs.calls()[:2] == [[0, 1], [0]]


def test_a_chunk_keeps_its_slot_until_its_last_call(shared):
    first = Jobs(shared, "one_slot", ["raise fail", "ok", "ok", "wait"], timeouts=[0.1, None, None, None])
    until(lambda: [2, 3] in first.calls(), "the second half is called")
    second = Jobs(shared, "one_slot", ["ok"])
    # This job is claimed later, and the other would have been claimed by then.
    Jobs(shared, "in_loop_1", ["ok"]).ends()
    assert second.rows("state") == [("queued",)]
    first.let_go(3)
    assert second.ends() == [done()]


def test_an_outage_causes_four_calls_and_uses_one_try(shared):
    jobs = Jobs(shared, "backs_off", ["raise"] * 8)
    shared.wait_until(
        f"count(*) = 8 FROM rota.open_jobs WHERE tenant = '{jobs.tenant}' AND state = 'queued' AND lease_epoch > 0"
    )
    assert [len(call) for call in jobs.calls()] == [8, 4, 4, 1]
    rows = shared.sql("SELECT tries, chunk_max FROM rota.open_jobs WHERE tenant = %s ORDER BY 1, 2", jobs.tenant)
    assert rows == [(0, 3)] * 3 + [(0, 4)] * 4 + [(1, None)]


def test_each_call_of_a_split_counts_against_the_rate(shared):
    jobs = Jobs(shared, "rated", ["ok", "ok", "ok", "raise"])
    shared.wait_until(f"count(*) = 2 FROM rota.open_jobs WHERE tenant = '{jobs.tenant}' AND chunk_max = 2")
    shared.outcomes(f"id IN ('{jobs.ids[0]}', '{jobs.ids[1]}')")
    assert jobs.rows("state, tries") == [("done", 1)] * 2 + [("queued", 0)] * 2
    assert jobs.calls() == [[0, 1, 2, 3], [0, 1]]


@pytest.mark.parametrize("place", PLACES)
def test_the_context_serves_all_jobs_of_the_call(shared, place):
    traces = ['\n{"region": "eu", "user": 1}', '\n{"region": "eu", "user": 2}']
    jobs = Jobs(shared, f"{place}_8", ["context", "ok"], traces=traces)
    seen = {"task": f"{place}_8", "tenant": jobs.tenant, "region": "eu"}
    assert jobs.ends() == [("done", 1, seen), done()]
    assert jobs.calls() == [[0, 1]]
    assert jobs.rows("progress") == [({"fraction": 0.5, "text": "half"},)] * 2
    logs = "SELECT fields FROM rota.job_logs WHERE job_id = ANY (%s) AND event = 'called'"
    until(lambda: shared.sql(logs, jobs.ids) == [({"rows": 7},)] * 2, "both jobs have the record")


@pytest.mark.parametrize("place", PLACES)
def test_reading_metadata_that_differs_regroups_the_jobs(shared, place):
    metadata = [{"user": user, "request": n} for n, user in enumerate("aba")]
    traces = [f"\n{json.dumps(one)}" for one in metadata]
    by_user, by_all = (Jobs(shared, f"{place}_8", [do] * 3, traces=traces) for do in ("user", "metadata"))
    assert by_user.ends() == [("done", 1, user) for user in "aba"]
    assert by_user.calls() == [[0, 1, 2], [0, 2], [1]]
    assert by_all.ends() == [("done", 1, one) for one in metadata]
    assert by_all.rows("lease_epoch, last_error") == [(1, None)] * 3
    shared.log.says("chunk is regrouped")


@pytest.mark.parametrize("place", PLACES)
def test_a_middleware_checks_each_job_of_a_chunk(shared, place):
    jobs = Jobs(shared, f"{place}_8", ["ok", "secret", "ok"], traces=['\n{"guarded": true}'] * 3)
    assert [end[:2] for end in jobs.ends()] == [("done", 1), ("failed", 1), ("done", 1)]
    assert str(jobs.ids[1]) in jobs.rows("last_error")[1][0]
    assert jobs.calls() == [[0], [2]]
    shared.log.says("ctx.job.payload")


@pytest.mark.parametrize("place", PLACES)
def test_a_read_after_yield_does_not_repeat_the_call(shared, place):
    jobs = Jobs(shared, f"{place}_8", ["ok"] * 3, traces=['\n{"checked": true}'] * 3)
    assert jobs.ends()[::2] == [done(), done()]
    assert jobs.rows("state, last_error")[1] == ("failed", f"rejected {jobs.ids[1]}")
    assert jobs.calls() == [[0, 1, 2]]


@pytest.mark.parametrize("place", ["in_loop", "in_child"])
def test_only_the_job_with_an_unknown_argument_waits_for_a_newer_worker(shared, place):
    payloads = [json.dumps({"item": {"do": "ok", "key": "-"}, **more}) for more in ({}, {"new": 1})]
    query = "SELECT (rota.enqueue(%s, payload, tenant => 'deploy')).id FROM unnest(%s::jsonb[]) AS payload"
    (known,), (unknown,) = shared.sql(query, f"{place}_8", payloads)
    assert shared.outcomes(f"id = '{known}'") == [("done", {"did": "ok"})]
    shared.wait_until(f"tries = 0 AND unknown_since IS NOT NULL FROM rota.open_jobs WHERE id = '{unknown}'")


def test_an_enqueue_in_a_call_inherits_the_tenant(shared):
    shared.sql(
        "SELECT rota.enqueue('fan_out', jsonb_build_object('item', n), tenant => 'fans') FROM generate_series(1, 2) n"
    )
    assert shared.outcomes("kind = 'fan_out'") == [("done", None)] * 2
    assert shared.sql("SELECT tenant, parent_id FROM rota.jobs WHERE kind = 'unserved'") == [("fans", None)] * 2


def test_a_shutdown_gives_all_jobs_back(shared):
    """This test is the last one that uses the shared worker."""
    cases = [Jobs(shared, f"{place}_8", ["ok", "hang", "ok"]) for place in PLACES]
    for jobs in cases:
        jobs.wait_for_call(1)
    shared.log.signal(signal.SIGTERM)
    shared.log.says("worker stops: waiting for its jobs")
    shared.log.signal(signal.SIGTERM)
    assert shared.log.status() == 0
    for jobs in cases:
        assert jobs.rows("state, tries") == [("queued", 0)] * 3
    assert "a chunk could not be run" not in shared.log.err + shared.log.out


@pytest.mark.ci
def test_each_job_has_its_own_span_and_sentry_event(own):
    own.write(REPORTING, header=PROGRAM.read_text())
    cases = [Jobs(own, f"{place}_8", ["ok", "final error", "raise fail"]) for place in PLACES]
    assert own.rota("worker", "shop:app", "--burst").status == 0
    reports = [json.loads(line) for line in (own.folder / "reports").read_text().splitlines()]
    for jobs in cases:
        by_job = [sorted(value for of_job, value in reports if of_job == str(job_id)) for job_id in jobs.ids]
        assert by_job == [["UNSET"], ["ERROR", "KeyError"], ["ERROR", "Fail"]]


@pytest.mark.ci
def test_a_killed_worker_costs_a_chunk_no_try(own):
    jobs = Jobs(own, "short_lease", ["ok", "ok", "wait", "ok"])
    worker = own.worker("--alone")
    jobs.wait_for_call(2)
    worker.signal(signal.SIGKILL)
    jobs.let_go(2)
    own.worker("--alone")
    assert jobs.ends() == [done(), done(), done("wait"), done()]
    assert max(len(call) for call in jobs.calls()[1:]) <= 2


@pytest.mark.soak
def test_an_item_that_kills_its_worker_fails_no_other(own):
    alone, together = alone_and_together(own, "in_loop", ["ok", "ok", "kill worker", "ok"])
    own.worker("--processes", "2")
    for jobs in alone, together:
        assert [state for state, _, _ in jobs.ends()] == ["done", "done", "failed", "done"]


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("task", "bad"), [("short_lease", "block"), ("short_lease", "hold the GIL"), ("short_lease_in_thread", "block")]
)
def test_a_call_that_ends_its_worker_halves_its_chunk_without_a_try(own, task, bad):
    jobs = Jobs(own, task, ["ok", bad])
    own.worker()
    own.outcomes(f"id = '{jobs.ids[0]}'")
    assert jobs.rows("state, tries")[0] == ("done", 1)
    assert jobs.calls()[:2] == [[0, 1], [0]]
