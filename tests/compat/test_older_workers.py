"""Real workers of earlier releases on this schema start no job that they are too old for, and run all others."""

import json
import re
import signal
import socket

import pytest

from rota.io.postgres.fragments import expand
from rota.queue.monitor.older_workers import RELEASES

TASKS = """
    import functools

    def release():
        return os.environ["RELEASE"]

    def with_session(function):
        @functools.wraps(function)
        def wrapper(*args, **kwargs):
            kwargs.setdefault("session", "new")
            return function(*args, **kwargs)
        return wrapper

    def since_0_3(**options):
        return options if hasattr(rota, "KeyLimit") else {}

    @app.task
    def plain(): return release()

    @app.task(fair=True, fleet_limit=20, rate=rota.Rate(100, 3600))
    def limited(): return release()

    @app.task(**since_0_3(at_most_once=True))
    def pay(): return release()

    @app.task(**since_0_3(compensate=True))
    async def saga(): return release()

    @app.task
    @with_session
    def decorated(session: str): return release()

    @app.task
    @with_session
    def by_keyword(*, session: str): return release()

    @app.task(limit=1)
    def busy(blocks: bool = False):
        while blocks and not os.path.exists("go"):
            time.sleep(0.05)
        return release()
"""


def start(site, environ_of, version, *args):
    return site.worker(*args, RELEASE=version, ROTA_POLL_S="0.2", **environ_of(version))


def why(site, where):
    ((job_id,),) = site.sql(f"SELECT id FROM rota.jobs WHERE {where} ORDER BY id DESC LIMIT 1")
    return site.rota("jobs", "why", str(job_id)).out


def doctor(site):
    return " ".join(site.rota("doctor").out.split())


def test_each_release_runs_what_it_understands(site, environ_of):
    site.write(TASKS)
    site.run("""
        for task in (plain, limited):
            for options in [{"queue": "fast"}, {"expires": 3600}, {"order_key": task.name},
                            {"key_limit": rota.KeyLimit(task.name, concurrency=5)}]:
                app.sync.enqueue_many([task.using(priority=1, **options).new() for _ in range(12)])
        app.sync.send(plain.using(priority=1).enqueue(), "news", 1)
    """, **environ_of("0.3.0"))  # fmt: skip
    site.run("""
        for task in (pay, saga, decorated):
            task.using(priority=1).enqueue()
        app.sync.enqueue_many([saga.using(priority=1).new() for _ in range(50)])
        app.sync.enqueue_many([task.new() for task in (plain, limited) for _ in range(50)])
        decorated.using(priority=1).enqueue(session="given")
        by_keyword.enqueue(session="given")
        plain.using(max_tries=1).enqueue()
        busy.using(priority=1).enqueue()
        app.sync.schedules.set("yearly", plain, every_s=3e7)
    """)
    site.sql("SELECT rota.enqueue_with('plain', priority => 1, queue => 'fast') FROM generate_series(1, 1100)")
    site.sql("SELECT rota.admit_jobs(NULL)")
    site.sql("INSERT INTO rota.limit_overrides (kind, fleet_limit, set_by) VALUES ('busy', 1, 'test')")
    due = "SELECT id, run_after FROM rota.jobs WHERE queue IS NOT NULL ORDER BY id"
    places = site.sql(due)

    start(site, environ_of, "0.2.0")
    assert set(site.outcomes("priority = 0")) == {("done", "0.2.0")}
    assert site.sql("SELECT count(*) FROM rota.jobs WHERE priority = 1 AND lease_epoch > 0") == [(0,)]
    assert site.sql("SELECT sum(jobs) FROM rota.starts") == [(50,)]
    assert site.sql("SELECT rota.demand('{plain}', 'fast') >= 1112") == [(True,)]
    for feature in ("queue", "order_key"):
        explanation = why(site, f"{feature} IS NOT NULL")
        assert f"needs a worker of Rota 0.3.0 or later for {feature}" in explanation
        assert "no start time" not in explanation
    findings = doctor(site)
    for feature in ("order_key", "at_most_once", "compensate", "decorated arguments", "rota limit"):
        assert f"for {feature}; the live workers are too old" in findings
    assert "'yearly' gets no runs" in findings

    start(site, environ_of, "0.3.0")
    assert set(site.outcomes("priority = 1")) == {("done", "0.3.0")}
    assert site.sql(due) == places
    ordered = site.sql("SELECT id FROM rota.jobs WHERE order_key = 'plain' ORDER BY started_at")
    assert ordered == sorted(ordered)
    assert "too old" not in doctor(site)


def test_an_old_worker_passes_the_backlog_of_a_busy_new_one(site, environ_of):
    site.write(TASKS)
    start(site, environ_of, "current", "--concurrency", "1")
    site.sql("SELECT rota.enqueue('busy', %s, priority => 1)", json.dumps({"blocks": True}))
    site.wait_until("EXISTS (SELECT FROM rota.servers, rota.open_jobs WHERE state = 'leased')")
    site.sql("SELECT rota.enqueue_with('busy', priority => 1, expires_s => 3600) FROM generate_series(1, 20)")
    site.sql("SELECT rota.enqueue('pay', priority => 1), rota.enqueue('busy') FROM generate_series(1, 5)")
    start(site, environ_of, "0.2.0")
    assert set(site.outcomes("priority = 0")) == {("done", "0.2.0")}
    assert "some workers are too old" in doctor(site)
    (site.folder / "go").touch()
    assert set(site.outcomes("priority = 1")) == {("done", "current")}


def test_an_old_worker_sends_nothing_to_a_target_with_headers_or_a_rate(site, environ_of):
    site.write(TASKS)
    with socket.create_server(("127.0.0.1", 0)) as receiver:
        site.environ["ROTA_WEBHOOK_ALLOW_PRIVATE"] = "true"
        site.run(f"""
            for name, options in dict(a=dict(headers={{"X-Key": "k"}}), b=dict(rate_per_second=5), c={{}}).items():
                url = "http://127.0.0.1:{receiver.getsockname()[1]}/"
                app.sync.webhooks.add(url, event_types=["paid"], tenant=name, **options)
                app.sync.webhooks.emit("paid", {{}}, tenant=name)
        """)
        started = "ARRAY(SELECT tenant FROM rota.jobs WHERE lease_epoch > 0 ORDER BY 1)"
        start(site, environ_of, "0.2.0")
        site.wait_until(f"{started} = '{{c}}' AND EXISTS (SELECT FROM rota.servers WHERE kinds ? 'rota.webhook')")
        assert "for webhook headers" in why(site, "tenant = 'a'")
        start(site, environ_of, "0.3.0")
        site.wait_until(f"{started} = '{{a,b,c}}'")


@pytest.mark.parametrize("need", ["a webhook backoff", "webhook_proxy"])
def test_an_old_worker_sends_nothing_during_a_backoff_or_past_a_proxy(site, environ_of, need):
    site.write(TASKS)
    with socket.create_server(("127.0.0.1", 0)) as receiver:
        url = f"http://127.0.0.1:{receiver.getsockname()[1]}"
        site.environ["ROTA_WEBHOOK_ALLOW_PRIVATE"] = "true"
        site.sql("SELECT rota.add_webhook_target(%s)", url)
        start(site, environ_of, "0.2.0")
        if need == "webhook_proxy":
            new = site.worker("--alone", ROTA_WEBHOOK_PROXY=url)
            site.wait_until("count(*) = 2 FROM rota.servers")
            new.signal(signal.SIGKILL)  # It stays registered, but cannot take the delivery.
        else:
            site.sql("UPDATE rota.webhook_targets SET backoff_until = now() + '1 hour'")
        site.sql("SELECT rota.emit_event('paid', '{}')")
        site.wait_until("EXISTS (SELECT FROM rota.servers WHERE kinds ? 'rota.webhook')")
        site.sql("SELECT rota.enqueue('plain', run_after => now() + '1 second')")
        assert site.outcomes("kind = 'plain'") == [("done", "0.2.0")]
        assert site.sql("SELECT lease_epoch FROM rota.jobs WHERE kind = 'rota.webhook'") == [(0,)]
        assert f"for {need}" in why(site, "kind = 'rota.webhook'")


def test_an_old_worker_does_not_continue_a_job_with_a_stream_or_a_race(site, environ_of):
    site.write("""
        @app.task
        async def flow(need: str):
            ctx = rota.current()
            if need == "streams":
                ctx.emit("news")
            elif need == "interrupted steps":
                await ctx.first(long=ctx.sleep("long", 3600), short=ctx.sleep("short", 0.1))
            await ctx.wait("go")
            return os.environ["RELEASE"]
    """)
    needs = ("streams", "interrupted steps")
    site.run(f"for need in {needs}: flow.using(priority=1).enqueue(need)\nflow.enqueue('nothing')")
    first = start(site, environ_of, "current")
    site.wait_until("count(*) = 3 FROM rota.steps WHERE name = 'go'")
    first.signal(signal.SIGTERM)
    assert first.status() == 0
    site.sql("SELECT rota.signal(id, 'go', 'null') FROM rota.jobs")

    start(site, environ_of, "0.2.0")
    assert site.outcomes("priority = 0") == [("done", "0.2.0")]
    for need in needs:
        assert f"0.3.0 or later for {need}" in why(site, f"payload ->> 'need' = '{need}'")
    start(site, environ_of, "current")
    assert site.outcomes("priority = 1") == [("done", "current")] * 2


def test_a_job_that_is_moved_while_it_is_set_aside_keeps_its_new_time(site):
    site.sql("SELECT rota.enqueue_with('work', queue => 'q', run_after => '2020-01-01')")
    claim = "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1 WHERE queue = 'q' RETURNING id"
    year = "SELECT extract(year FROM run_after + '1 day') FROM rota.open_jobs WHERE queue = 'q'"
    assert (site.sql(claim), site.sql(year)) == ([], [(2020,)]), "it is in no job's way"
    site.sql("SELECT rota.enqueue('work')")
    assert (site.sql(claim), site.sql(year)) == ([], [(9999,)])
    site.sql("UPDATE rota.open_jobs SET run_after = '2100-01-01'")
    site.sql("SELECT rota.admit_jobs(now() + '1 hour')")
    assert site.sql(year) == [(2100,)]


def test_the_numbers_of_the_newest_need_agree(site):
    ((trigger, programs),) = site.sql("""
        SELECT pg_get_triggerdef(oid), pg_get_functiondef('rota.program_for'::regproc)
        FROM pg_trigger WHERE tgname = 'check_claim'""")
    newest = max(RELEASES)
    assert set(map(int, re.findall(r"\d+", programs))) == {0, *RELEASES}
    assert f"'{newest:04}'" in trigger
    assert expand(":program") >= f"'{newest:04}'"


def test_release_0_3_keeps_the_keys_of_a_schedule_and_the_delay_of_a_follow_up(site, environ_of):
    site.write(TASKS)
    site.run("""
        busy.using(order_key="a").enqueue(blocks=True)
        app.sync.schedules.set("s", plain, every_s=86400, order_key="a", key_limit=rota.KeyLimit("b", concurrency=2))
        app.sync.enqueue_batch([limited.new()], then=app.new("later", delay_s=3600, expires=60))
    """)
    site.run('app.sync.schedules.set("s", plain, every_s=86400, priority=1)', **environ_of("0.3.0"))
    site.sql("UPDATE rota.schedules SET due_at = now()")
    start(site, environ_of, "0.3.0")
    site.wait_until("key_stage = 'order' FROM rota.jobs WHERE kind = 'plain'")
    (site.folder / "go").touch()
    assert site.outcomes("(limit_key, key_concurrency, priority) = ('b', 2, 1)") == [("done", "0.3.0")]
    site.wait_until(
        "(run_after - created_at, expires_at - run_after) = ('1h', '1m') FROM rota.jobs WHERE kind = 'later'"
    )


@pytest.mark.parametrize("version", ["0.2.0", "0.3.0"])
def test_an_older_release_keeps_to_the_pause_of_a_queue(site, environ_of, version):
    site.write(TASKS + """
    @app.task(role="video")
    def transcode(): return release()
    """)  # fmt: skip
    start(site, environ_of, version)
    site.run("app.sync.result(plain.enqueue())")
    site.run("""
        app.sync.pause(queue="video")
        app.sync.enqueue_many([transcode.new() for _ in range(50)])
        app.sync.enqueue_many([task.using(queue="video").new() for task in (plain, limited) for _ in range(50)])
        app.sync.enqueue_many([task.using(priority=-1).new() for task in (plain, limited)])
    """)
    assert set(site.outcomes("priority = -1")) == {("done", version)}
    assert site.sql("SELECT count(*) FROM rota.open_jobs WHERE lease_epoch = 0") == [(150,)]
    site.run("assert app.sync.pauses() == []", **environ_of(version))
    site.rota("resume", "--queue", "video")
    assert set(site.outcomes("kind = 'transcode'")) == {("done", version)}


def test_a_duplicate_from_0_3_removes_a_deadline_only_if_it_has_none(site, environ_of):
    site.write(TASKS)
    source = """
        for key, durations in {"kept": (60, 6000, 600), "removed": (60, None, 600)}.items():
            for seconds in durations:
                plain.using(dedupe=rota.replace_key(key), expires=seconds).enqueue()
    """
    site.run(source, **environ_of("0.3.0"))
    query = "SELECT dedupe_key, expires_at > now() + interval '1 hour' FROM rota.jobs ORDER BY 1"
    assert site.sql(query) == [("kept", True), ("removed", None)]
