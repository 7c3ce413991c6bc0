"""The gateway's HTTP API uses a number exactly as it was written, or refuses it."""

from uuid import UUID, uuid4

import pytest

from rota.runners.records import idempotency_key
from tests.integration.runners.gateways import Engine, gateway

NO_INTEGERS = (
    "9.007199254740993e15", "9007199254740993.0", "9007199254740992.0", "-9.007199254740993e15", "1e16", "1e300",
    "1e400", "1e-400", "1e99999999999999999999999", "1.0000000000000001", "0.99999999999999999", "4503599627370496.5",
    "1.5", "true", "NaN", "Infinity", "-Infinity", "9" * 5000, "[1]", "01", "+1",
)  # fmt: skip


@pytest.fixture
async def engine(migrated_dsn):
    async with gateway(migrated_dsn) as replica, Engine(replica) as made:
        made.replica = replica
        yield made


async def create(engine, members):
    body = '{"target": "CloudPool", "orgId": "a", "jobType": "video.compile", "executionId": "e", ' + members + "}"
    return await engine.request("POST", "/internal/v1/jobs", data=body)


async def test_integer_fields_refuse_whatever_is_not_exactly_an_integer(engine):
    fields = (
        '"iteration": %s',
        '"priority": %s',
        '"timeoutSec": %s',
        '"maxAttempts": %s',
        '"limits": {"maxOutputBytes": %s}',
        '"limits": {"idleTimeoutSec": %s}',
    )
    for number in NO_INTEGERS:
        for field in fields:
            status, answer = await create(engine, field % number)
            assert (status, answer.get("code")) == (400, "invalid_request"), field % number
        op = f'{{"op": "stat", "timeoutSec": {number}}}'
        assert (await engine.request("POST", f"/internal/v1/sessions/{uuid4()}/ops", data=op))[0] == 400, number


async def test_an_exact_iteration_gives_its_own_key(engine):
    written = {
        "3.0": "3",
        "30e-1": "3",
        "1E2": "100",
        "-0.0": "0",
        "9.007199254740991e15": "9007199254740991",
        "9007199254740993": "9007199254740993",
        "18446744073709551617": "18446744073709551617",
    }
    for number, text in written.items():
        for other in ("", ', "purpose": null'):
            _, job = await create(engine, f'"iteration": {number}{other}')
            assert job["idempotencyKey"] == idempotency_key("e", "", text, ""), number


async def test_repeated_keys_and_rounded_ids_in_a_spec_are_refused(engine):
    for members, cause in (
        ('"iteration": 1, "iteration": 2', "'iteration' appears more than once"),
        ('"org\\u0049d": "b"', "'orgId' appears more than once"),
        ('"spec": {"a": [{"id": 1, "id": 2}]}', "'id' appears more than once"),
        ('"spec": {"id": 9.007199254740993e15}', "would be rounded"),
    ):
        status, answer = await create(engine, members)
        assert status == 400 and cause in answer["message"], answer


async def test_a_spec_keeps_ordinary_numbers_and_backslashes(engine):
    spec = '{"a": 0.10000000000000001, "b": 1e22, "c": 9007199254740993, "d": "\\\\u0000"}'
    for iteration in ("1", "2.0"):
        status, job = await create(engine, f'"iteration": {iteration}, "spec": {spec}')
        assert status == 201, job
        stored = await engine.replica.driver.store.job(UUID(job["jobId"]))
        assert stored.spec == {"a": 0.1, "b": 1e22, "c": 9007199254740993, "d": "\\u0000"}
