"""The public SQL functions refuse the values that Python refuses, and accept those next to them."""

import json
import re
from datetime import UTC, datetime, timedelta
from math import inf, nan
from uuid import UUID

import psycopg
import pytest

import rota
from rota.model.stored_options import OPTIONS
from rota.queue import schedules
from rota.queue.arguments.signals import encode_message, encode_signal
from rota.queue.new_job import build_job
from rota.webhooks import arguments as webhook_arguments
from rota.webhooks import signing
from rota.webhooks.addresses import AddressRule
from tests.pages import ROOT

JOB = UUID(int=1)
TICK = timedelta(microseconds=1)
FIRST, LAST = datetime(2, 1, 1, tzinfo=UTC), datetime(9998, 12, 31, tzinfo=UTC)
CENTURY_S = 3_155_760_000


def nested(depth):
    return json.loads('{"a":' * depth + "1" + "}" * depth)


def lengths(most):
    return ["", "é", "é" * most, "é" * (most + 1)]


def seconds(lowest, highest):
    return [-1, lowest / 2, lowest, highest, highest + 1, nan, inf]


def each(name, values, **others):
    return [{**others, name: value} for value in values]


def json_values(bytes_max=None):
    sizes = [] if bytes_max is None else [{"a": "0 " * (bytes_max // 2 - 8)}, {"a": "0 " * (bytes_max // 2)}]
    return [nested(500), nested(501), [1e308, -1e308, 10**4299], [10**4300], *sizes]


TIMES = [FIRST - TICK, FIRST, LAST, LAST + TICK]
KEYED = {"dedupe_key": "key"}
LIMITED = {"limit_key": "key", "key_concurrency": 1}
RATED = {"limit_key": "key", "key_rate_count": 1, "key_rate_s": 1}
JOB_SAMPLES = [
    *each("kind", lengths(200)),
    *each("payload", json_values()),
    *each("priority", [-(2**31), 1 - 2**31, 2**31 - 1]),
    *each("tenant", lengths(200)),
    *each("max_tries", [0, 1, 1000, 1001]),
    *each("timeout_s", seconds(0.001, 31_536_000)),
    *each("queue", ["", "all", "Mail", "a b", "a\n", "a" * 100, "a" * 101]),
    *each("metadata", [[1], {"$notes": 1}, nested(500), nested(501), {"a": "x" * 7000}, {"a": "x" * 8192}]),
]
KEY_SAMPLES = [
    *each("order_key", lengths(500)),
    *each("limit_key", lengths(500), **LIMITED),
    *each("key_concurrency", [None, 0, 100_000, 100_001], **LIMITED),
    *each("key_rate_count", [0, 100_000, 100_001], **RATED),
    *each("key_rate_s", seconds(1, 86_400), **RATED),
]
ENQUEUE_SAMPLES = [
    *JOB_SAMPLES,
    *KEY_SAMPLES,
    *each("tenant", lengths(200), **KEYED),
    *each("trace", ["\n[1]", "\n{", '\n{"a": 1}', "\n" + json.dumps({"a": "x" * 8192})]),
    *each("dedupe_key", lengths(500), dedupe_scope="open"),
    *each("dedupe_scope", ["queued", "forever", "replace", "throttle"], **KEYED),
    *each("dedupe_window_s", [0, 1, CENTURY_S, CENTURY_S + 1, nan], dedupe_scope="throttle", **KEYED),
    *each("dedupe_window_s", [0, 1, CENTURY_S + 1], dedupe_scope="debounce", delay_s=5, **KEYED),
    *each("run_after", TIMES),
    *each("delay_s", seconds(0, CENTURY_S)),
    *each("after", [[JOB], [None]]),
    *each("if_failed", ["run", "skip"]),
    *each("expires_at", TIMES),
    *each("expires_s", seconds(0.001, CENTURY_S)),
]
SCHEDULE_SAMPLES = [
    *JOB_SAMPLES,
    *each("name", [*lengths(200), " a", "a\n"]),
    *each("kind", ["rota.webhook"]),
    *each("payload", json_values(256 * 1024)[-2:]),
    *each("metadata", [{"schedule": 1}, {"a": "x" * 7168}]),
    *each("every_s", [None, *seconds(1, 315_576_000)]),
    *each("cron", ["0 8 * * *", "0 8 30 2 *", "often"], every_s=None),
    *each("tz", ["UTC", "Mars/Olympus"], cron="0 8 * * *", every_s=None),
    *each("expires_s", seconds(1, 315_576_000)),
]
VALUE_SAMPLES = [*each("name", lengths(200)), *each("value", json_values(1024 * 1024)), *each("key", lengths(200))]
HOSTS = ["a.example", "bücher.example:8443", "[2606:4700::1]", "a..example", ":80", "a:b", "a:65536", "a!b", "a" * 64]
WEBHOOK_SAMPLES = [
    *each("url", [f"https://{host}/in" for host in [*HOSTS, "me@a.example", "a.example/\x01", "a/" + "x" * 2000]]),
    *each("event_types", [[], ["order.*"], ["*.paid"], ["a" * 201], [f"a{number}" for number in range(101)]]),
    *each("tenant", [*lengths(200), " "]),
    *each("description", lengths(500)),
    *each("owners", [["a" * 200], ["a" * 201], [f"a{number}" for number in range(21)]]),
    *each("secret", ["whsec_" + "AAAA" * blocks for blocks in (7, 8, 21, 22)]),
    *each("type", ["", "a.b", "a b", "Rota.job", "a" * 200, "a" * 201]),
    *each("data", [*json_values(512 * 1024), [1] * 250_000, [1] * 270_000, [1e300] * 2000]),
]
UNLIMITED = {
    "parent_id": "Python too accepts any UUID",
    "batch_id": "Python sets it itself",
    "job_id": "the database checks it for Python too",
    "paused": "both values are valid",
    **dict.fromkeys(["place", "execution_id", "at"], "for gateways and tests"),
}
READING = {"find", "demand", "workers_needed"}
SINGULAR = {
    "priorities": "priority", "delays_s": "delay_s", "timeouts_s": "timeout_s", "dedupe_windows_s": "dedupe_window_s",
    "max_tries": "max_tries", "at": "at",
}  # fmt: skip


def python_job(kind="work", payload=None, **options):
    key, scope, window_s = [options.pop(name, None) for name in ("dedupe_key", "dedupe_scope", "dedupe_window_s")]
    if scope == "debounce":
        options["dedupe"] = rota.debounce_key(key, wait_s=options.pop("delay_s", None), at_most_s=window_s)
    elif scope == "throttle":
        options["dedupe"] = rota.throttle_key(key, window_s=window_s)
    elif key is not None:
        options["dedupe"] = getattr(rota, f"{scope or 'open'}_key")(key)
    if "limit_key" in options:
        count, per_s = options.pop("key_rate_count", None), options.pop("key_rate_s", None)
        rate = None if count is None else rota.Rate(count, per_s=per_s)
        concurrency = options.pop("key_concurrency", None)
        options["key_limit"] = rota.KeyLimit(options.pop("limit_key"), concurrency=concurrency, rate=rate)
    if "trace" in options:
        text = options.pop("trace")
        options["metadata"] = json.loads(text) if text.endswith("}") else text
    options["expires"] = options.pop("expires_at", options.pop("expires_s", None))
    return build_job(kind, payload, **options)


def python_schedule(name, cron=None, tz=None, every_s=None, **options):
    schedules.define(name, python_job(**options), cron=cron, tz=tz, every_s=every_s)


def python_target(url, secret=None, description="", **others):
    webhook_arguments.url(url, AddressRule())
    webhook_arguments.text("description", description)
    if secret is not None:
        signing.key_of(secret)
    for name, value in others.items():
        getattr(webhook_arguments, name)(value)


SIGNAL = {"job_id": JOB, "name": "go", "value": 1}
FUNCTIONS = {
    "enqueue": (python_job, ENQUEUE_SAMPLES, {"kind": "work"}),
    "enqueue_many": (python_job, ENQUEUE_SAMPLES, {"kind": "work", "payload": {}}),
    "enqueue_after": (python_job, ENQUEUE_SAMPLES, {"kind": "work", "after": [JOB]}),
    "enqueue_with": (python_job, ENQUEUE_SAMPLES, {"kind": "work"}),
    "set_schedule": (python_schedule, SCHEDULE_SAMPLES, {"name": "daily", "kind": "work", "every_s": 60}),
    "signal": (lambda job_id, name, value: encode_signal(name, value), VALUE_SAMPLES, SIGNAL),
    "send": (lambda job_id, name, value, key=None: encode_message(name, value, key), VALUE_SAMPLES, SIGNAL),
    "add_webhook_target": (python_target, WEBHOOK_SAMPLES, {"url": "https://a.example"}),
    "emit_event": (
        lambda type, data=None, tenant=None: webhook_arguments.event(type, data, tenant),
        WEBHOOK_SAMPLES,
        {"type": "order.paid"},
    ),
}
"""For each function: the same call in Python, the arguments to try, and the arguments that it requires."""


@pytest.fixture
def conn(migrated_dsn):
    with psycopg.connect(migrated_dsn, autocommit=True) as conn:
        conn.execute("INSERT INTO rota.open_jobs (id, kind, payload) VALUES (%s, 'work', '{}')", [JOB])
        yield conn


def parameters_of(conn, function):
    """Returns the name and the type of each parameter, by its name for a single job."""
    rows = conn.execute(
        """SELECT p.proargnames[a.ordinality], format_type(a.type, NULL)
           FROM pg_proc AS p CROSS JOIN unnest(p.proargtypes) WITH ORDINALITY AS a(type) WHERE p.oid = %s::regproc""",
        [f"rota.{function}"],
    ).fetchall()
    if function == "enqueue_many":
        return {SINGULAR.get(name, name.removesuffix("s")): (name, type) for name, type in rows}
    return {name: (name, type) for name, type in rows}


def as_json(value):
    """Like `json.dumps`, which refuses the integer that is too long."""
    return f"[1{'0' * 4300}]" if value == [10**4300] else json.dumps(value)


def sql_accepts(conn, statement, values):
    try:
        with conn.transaction(force_rollback=True):
            conn.execute(statement, values)
    except psycopg.errors.InvalidParameterValue as error:
        assert str(error).startswith("rota: ")
        return False
    return True


def function_accepts(conn, function, parameters, arguments):
    values = [as_json(value) if "jsonb" in parameters[name][1] else value for name, value in arguments.items()]
    named = ", ".join("{} => %s::{}".format(*parameters[name]) for name in arguments)
    if function == "enqueue_many":
        values = [[value] for value in values]
    return sql_accepts(conn, f"SELECT FROM rota.{function}({named})", values)


def python_accepts(call, arguments):
    try:
        call(**arguments)
    except rota.RotaError:
        return False
    return True


def shown(arguments):
    return {
        name: f"{value!r:.40}" if name not in ("payload", "value", "data") else "…" for name, value in arguments.items()
    }


def test_every_documented_function_and_every_option_is_compared():
    page = (ROOT / "docs/reference/sql.md").read_text()
    assert set(re.findall(r"rota\.(\w+)\(", page)) == FUNCTIONS.keys() | READING
    stored = {name for option in OPTIONS for name in (*option.inputs, *(column.name for column in option.columns))}
    assert stored <= {name for sample in ENQUEUE_SAMPLES for name in sample} | UNLIMITED.keys()


def test_each_function_has_the_limits_of_python(conn):
    differences = []
    for function, (call, samples, required) in FUNCTIONS.items():
        parameters = parameters_of(conn, function)
        verdicts = {name: set() for name in parameters if name not in UNLIMITED}
        for number, sample in enumerate(samples):
            if sample.keys() <= parameters.keys():
                arguments = required | sample
                if function == "enqueue_many" and "dedupe_key" in sample:
                    arguments.setdefault("dedupe_scope", "open")
                expected = python_accepts(call, arguments)
                if function_accepts(conn, function, parameters, arguments) != expected:
                    differences.append((function, number, shown(sample), f"Python accepts it: {expected}"))
                for name in sample:
                    verdicts[name].add(expected)
        assert [name for name, seen in verdicts.items() if seen != {True, False}] == [], f"{function} lacks samples"
    assert differences == []


def test_the_keys_of_a_schedule_have_the_limits_of_python(conn):
    conn.execute("SELECT rota.set_schedule('daily', 'work', every_s => 60)")
    for sample in KEY_SAMPLES:
        update = "UPDATE rota.schedules SET " + ", ".join(f"{name} = %s" for name in sample)
        assert sql_accepts(conn, update, list(sample.values())) == python_accepts(python_job, sample), sample


def test_the_arrays_of_an_enqueue_must_have_equal_lengths(conn):
    for name, type in parameters_of(conn, "enqueue_many").values():
        if name not in ("kinds", "payloads", "at"):
            for elements, is_valid in [("{NULL}", False), ("{NULL,NULL}", True), ("{NULL,NULL,NULL}", False)]:
                call = f"SELECT FROM rota.enqueue_many('{{a,b}}', '{{1,2}}', {name} => %s::{type})"
                assert sql_accepts(conn, call, [elements]) == is_valid, name
    assert not sql_accepts(conn, "SELECT FROM rota.enqueue_many('{a,b}', %s)", ["{1,2,3}"])


@pytest.mark.ci
def test_a_payload_has_the_size_limit_of_python(conn):
    parameters = parameters_of(conn, "enqueue")
    for payload in [*json_values(16 * 1024 * 1024)[-2:], [1e300] * 80_000, ["abcdefghijklm"] * 1_000_000]:
        arguments = {"kind": "work", "payload": payload}
        assert function_accepts(conn, "enqueue", parameters, arguments) == python_accepts(python_job, arguments)
