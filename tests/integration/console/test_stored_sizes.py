"""Limits apply to the size that PostgreSQL stores, in which numbers have no exponents."""

import psycopg
import pytest

import rota
from rota.queue.arguments.signals import encode_signal
from rota.queue.payloads.codec import encode


@pytest.fixture
def app(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)
    app.job("work")(lambda ctx, payload: None)
    return app


def test_the_limit_is_exact_for_what_postgresql_returns(dsn):
    with psycopg.connect(dsn) as conn:
        for value in (1e308, -1.5e-300, 5e-324, 1e-9, 1e16, 1.2345678901234567e26, 0.5, '"1e308]'):
            (size,) = conn.execute("SELECT octet_length(%s::jsonb::text)", [encode([value])]).fetchone()
            encode([value], stored_max=size)
            with pytest.raises(rota.PayloadError, match="bytes of JSON"):
                encode([value], bytes_max=size - 1, stored_max=size - 1)


@pytest.mark.ci
def test_sql_refuses_a_payload_whose_text_is_too_large(migrated_dsn):
    with psycopg.connect(migrated_dsn) as conn, pytest.raises(psycopg.DataError, match="payload over 32 MiB"):
        conn.execute("SELECT rota.enqueue('work', %s::jsonb)", [f"[{','.join(['1e4000'] * 8500)}]"])


def test_a_signal_is_stored_as_text_with_its_negative_exponents():
    assert len(encode_signal("go", [1e-300] * 5000)) == 35_001
    with pytest.raises(rota.SignalRefused, match="1,560,001 bytes"):
        encode_signal("go", [1e308] * 5000)


@pytest.mark.soak
async def test_the_api_refuses_numbers_that_cannot_be_stored(site, app):
    client, job = await site.client(), await app.enqueue("work")
    jobs, events = ("/api/jobs", '"kind":"work","payload"'), ("/api/webhooks/events", '"type":"a","data"')
    for (path, fields), number, count, reason in [
        (jobs, "1e308", 150_000, "over 16,777,216 bytes"),
        (jobs, "1e-308", 120_000, "without exponents"),
        (jobs, "1e999999999", 1, "out of range"),
        (jobs, "1e-16000", 1, "rounded to 0"),
        ((f"/api/jobs/{job.id}/signals", '"name":"go","value"'), "1e308", 5000, "over 1,048,576 bytes"),
        (events, "1e-16000", 50_000, "without exponents"),
        (events, "1E-16000 ", 100, "without exponents"),
        (events, "1e-16384", 1, "too many digits"),
        (events, "0e" + "9" * 30, 1, "too many digits"),
        (events, "0." + "1" * 17_000, 1, "too many digits"),
        (events, '{"a":0,"a":1}', 1, "more than once"),
    ]:
        body = f"{{{fields}:[{','.join([number] * count)}]}}"
        response = await client.post(path, content=body, headers={"content-type": "application/json"})
        assert response.is_client_error and reason in response.text, (path, number[:20], response.text)


@pytest.mark.ci
async def test_the_api_reads_no_number_beyond_the_limit(site, app):
    client, job = await site.client(), await app.enqueue("work")
    for path, fields, count, status in [
        ("/api/jobs", '"kind":"work","payload"', 54_000, 400),
        (f"/api/jobs/{job.id}/messages", '"name":"go","value"', 3400, 409),
        ("/api/webhooks/events", '"type":"a","data"', 1700, 400),
    ]:
        # The last number would be refused for its range.
        body = f"{{{fields}:[{'1e308,' * count}1e999]}}"
        response = await client.post(path, content=body, headers={"content-type": "application/json"})
        assert response.status_code == status and "without exponents" in response.text, response.text
