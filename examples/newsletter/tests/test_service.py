"""Tests of the routes and the tasks behind them. `drain` runs the jobs that are due."""

from datetime import UTC, datetime, timedelta

import pytest
from newsletter.background import app
from newsletter.database import Account, Subscriber, sessions
from newsletter.mail import STAFF
from newsletter.tasks.accounts import send_welcome

from rota.testing import FakeClock, in_memory

DAY_S = 86400


def sign_up(client, email):
    """Returns the path of a new account."""
    return f"/accounts/{client.post('/accounts', json={'email': email}).json()['id']}"


def upload(client, account, name, count):
    lines = ["email", *(f"reader{number}@example.com" for number in range(count))]
    client.post(f"{account}/imports", params={"name": name}, content="\n".join(lines))


def imports(client, account):
    return [(each["name"], each["state"], each["fraction"]) for each in client.get(f"{account}/imports").json()]


def test_a_new_account_is_welcomed(client, rota_queue, outbox):
    sign_up(client, "ann@example.com")
    rota_queue.assert_enqueued(send_welcome, payload={"account_id": 1})

    rota_queue.sync.drain(reraise=True)

    assert outbox == [("ann@example.com", "Welcome!")]


def test_an_upgrade_retries_only_that_accounts_failed_imports(client, rota_queue):
    ann, bob = sign_up(client, "ann@example.com"), sign_up(client, "bob@example.com")
    upload(client, ann, "small.csv", 3)
    upload(client, ann, "large.csv", 600)
    upload(client, bob, "other.csv", 600)
    rota_queue.sync.drain()
    assert imports(client, ann) == [("large.csv", "failed", 0), ("small.csv", "done", 1)]

    client.post(f"{ann}/upgrade")
    assert imports(client, bob) == [("other.csv", "failed", 0)]
    rota_queue.sync.drain(reraise=True)

    assert imports(client, ann) == [("large.csv", "done", 1), ("small.csv", "done", 1)]


@pytest.mark.parametrize(
    ("wait_s", "approved", "status", "readers"),
    [(DAY_S, True, 200, 2), (DAY_S, False, 200, 0), (4 * DAY_S, True, 409, 0)],
)
def test_a_campaign_needs_an_approval_in_time(client, rota_queue, outbox, *, wait_s, approved, status, readers):
    ann = sign_up(client, "ann@example.com")
    upload(client, ann, "readers.csv", 2)
    campaign = client.post(f"{ann}/campaigns", json={"text": "Sale"}).json()["id"]
    rota_queue.sync.drain(for_s=wait_s, reraise=True)

    assert client.post(f"/campaigns/{campaign}", json={"approved": approved}).status_code == status
    rota_queue.sync.drain(reraise=True)

    assert [text for to, text in outbox if to == STAFF] == [f"Please review /campaigns/{campaign}: Sale"]
    assert [text for to, text in outbox if to.startswith("reader")] == readers * ["Sale"]


def test_each_night_reports_the_day_before(tables, outbox):
    noon = datetime(2030, 1, 1, 12, tzinfo=UTC)  # where a FakeClock starts
    with sessions.begin() as session:
        session.add(Account(id=1, email="ann@example.com"))
        session.flush()
        session.add(Subscriber(account_id=1, email="old@example.com", created_at=noon - timedelta(days=1)))
        session.add(Subscriber(account_id=1, email="new@example.com", created_at=noon))

    with in_memory(app, clock=FakeClock(), schedules=True) as queue:
        queue.sync.drain(for_s=2 * DAY_S, reraise=True)

    assert outbox == [(STAFF, "New subscribers: 1"), (STAFF, "New subscribers: 0")]
