"""`rota webhooks`, with a real worker and a receiver on loopback."""

import asyncio
import json
from uuid import uuid4

import pytest
from standardwebhooks import Webhook, WebhookVerificationError

from tests.integration.programs import ROTA, run
from tests.integration.rota_calls import folder, refused, rota  # noqa: F401
from tests.integration.webhooks.receivers import make_app
from tests.integration.webhooks.threaded_receiver import deliver, receiving

SECRET = "whsec_" + "QUJD" * 8
ESCAPE = "\x1b[31mred"


@pytest.fixture
def receiver(folder):  # noqa: F811
    (folder / "rota.toml").write_text('webhook_allow_private = "127.0.0.1"\nwebhook_max_tries = 1\n')
    with receiving() as running:
        yield running


@pytest.fixture
def cli(rota, receiver):  # noqa: F811
    return rota


def send(cli):
    asyncio.run(deliver(make_app(cli.dsn, webhook_max_tries=1)))


def say(cli, *args):
    done = cli("webhooks", *args)
    assert done.status == 0, done.err
    assert "\x1b" not in done.out
    return done.out


def test_a_target_is_added_changed_and_removed(cli, receiver):
    assert "No targets yet" in say(cli, "list")
    added = say(cli, "add", receiver.url, "--event", "a.*, b", "--event", "c", "--tenant", ESCAPE, "--owner", "ops")
    target = added.split()[1]
    assert cli.json("webhooks", "show", f' "{target.upper()}" ', "--secret")["secret"] == added.split()[-1]
    shown = say(cli, "show", target)
    assert "a.*, b, c" in shown and "ops" in shown and "whsec_" not in shown

    changed = cli.json("webhooks", "change", target, "--description", "Billing", "--owner", "")
    assert (changed["description"], changed["owners"], changed["event_types"]) == ("Billing", [], ["a.*", "b", "c"])
    other = cli.json("webhooks", "add", receiver.url)
    assert f"--after {target}" in say(cli, "list", "--limit", "1")
    assert [one["id"] for one in cli.json("webhooks", "list", "--after", target)["targets"]] == [other["id"]]

    unconfirmed = cli("webhooks", "remove", target)
    assert unconfirmed.status == 2 and "--yes" in unconfirmed.err
    say(cli, "remove", target, "--yes")
    refused(cli("webhooks", "show", target), "no webhook target", status=1)


@pytest.mark.ci
def test_events_are_signed_with_the_given_secret_and_then_with_the_rotated_one(cli, receiver):
    (cli.folder / "secret.txt").write_text(f"{SECRET}\r\n", encoding="utf-16")
    (cli.folder / "event.json").write_text('{\r\n "city": "Köln", "total": 1.10, "note": null}', encoding="utf-8-sig")
    target = cli.json("webhooks", "add", receiver.url, "--secret-file", "secret.txt")["id"]
    assert "goes to 1 target" in say(cli, "emit", "order.paid", "--file", "event.json")
    send(cli)
    assert Webhook(SECRET).verify(*receiver.requests[0])["data"] == {"city": "Köln", "total": 1.1, "note": None}
    assert "1.10" in receiver.requests[0].body

    rotated = say(cli, "rotate", target, "--overlap", "0").strip()
    argv = [*ROTA, "webhooks", "emit", "order.paid", "--file", "-"]
    assert run(argv, folder=cli.folder, environ={"ROTA_DSN": cli.dsn}, stdin="[7]").status == 0
    send(cli)
    assert Webhook(rotated).verify(*receiver.requests[1])["data"] == [7]
    with pytest.raises(WebhookVerificationError):
        Webhook(SECRET).verify(*receiver.requests[1])


@pytest.mark.ci
def test_the_exit_status_of_a_test_event_is_its_result(cli, receiver):
    target = cli.json("webhooks", "add", receiver.url)["id"]
    waiting = cli("webhooks", "test", target, "--wait", "0.1")
    assert waiting.status == 1 and "Is a worker running?" in waiting.out
    with cli.start("worker", "shop:app", "--alone"):
        assert "delivered, with status 200" in say(cli, "test", target, "--wait", "1m")
        receiver.status = 404
        failed = cli("webhooks", "test", target, "--wait", "1m")
    assert failed.status == 1 and "404" in failed.out


@pytest.mark.ci
def test_failed_and_held_deliveries_are_listed_and_replayed(cli, receiver):
    receiver.status, receiver.answer = 500, ESCAPE
    target = cli.json("webhooks", "add", receiver.url)["id"]
    say(cli, "emit", "order.failed", json.dumps({"note": ESCAPE}))
    send(cli)
    say(cli, "disable", target, "--reason", "Maintenance")
    say(cli, "emit", "order.held")
    send(cli)
    assert "Maintenance" in say(cli, "show", target)
    assert [line.split()[2] for line in say(cli, "deliveries", target).splitlines()] == ["state", "held", "failed"]
    (failed,) = cli.json("webhooks", "deliveries", target, "--state", "FAILED")["deliveries"]
    assert "[31mred" in say(cli, "delivery", failed["id"])
    refused(cli("webhooks", "replay", target), "is off", status=2)

    receiver.status = 200
    assert f"rota webhooks replay {target}" in say(cli, "enable", target)
    assert "No delivery matches" in say(cli, "replay", target, "--until", "2020-01-31 14:00")
    assert cli.json("webhooks", "replay", target, "--state", "held", "--since", "1h") == {"replayed": 1}
    say(cli, "replay", failed["id"])
    send(cli)
    assert [one["status"] for one in cli.json("webhooks", "log", failed["id"])["tries"]] == [200, 500]
    assert len(say(cli, "log", target).splitlines()) == 4
    assert cli("webhooks", "replay", target, "--state", "delivered").status == 2


def test_headers_and_a_rate_are_set_and_deliveries_are_found_by_event(cli, receiver):
    (cli.folder / "headers").write_text("Authorization: Bearer header-marker\r\n")
    added = say(cli, "add", receiver.url, "--headers-file", "headers", "--rate", "2.5")
    assert "Authorization" in added and "2.5 a second" in added and "header-marker" not in added
    target, event = added.split()[1], cli.json("webhooks", "emit", "order.paid")["id"]
    send(cli)
    assert receiver.requests[0].headers["Authorization"] == "Bearer header-marker"
    assert target in say(cli, "deliveries", "--event-id", event)
    assert "No matching" in say(cli, "deliveries", target, "--event", "order.sent")
    changed = cli.json("webhooks", "change", target, "--remove-headers", "--rate", "0")
    assert (changed["header_names"], changed["rate_per_second"]) == ([], None)


@pytest.mark.ci
def test_a_long_replay_reports_its_progress(cli, receiver, psql):
    target = cli.json("webhooks", "add", receiver.url)["id"]
    psql(cli.dsn, "SELECT count(rota.emit_event('a', '{}')) FROM generate_series(1, 1001)")
    done = cli("webhooks", "replay", target)
    assert (done.out, done.err.splitlines()[0]) == ("1,001 deliveries are queued.\n", "1,000 queued…")


def test_bad_input_is_refused_with_its_cause(cli, receiver):
    (cli.folder / "broken.json").write_text('\n{\n  "a": 1,\n}')
    (cli.folder / "huge.json").write_text(json.dumps("x" * 5_000_000))
    (cli.folder / "deep.json").write_text("[" * 1_000_000)
    unknown = str(uuid4())
    cases = {
        ("add", "example.com"): "https://",
        ("add", receiver.url, "--event", "order paid"): "order paid",
        ("add", receiver.url, "--secret-file", "missing.txt"): "missing.txt cannot be read",
        ("add", receiver.url, "--secret-file", "broken.json"): "whsec_",
        ("show", "7"): "UUID",
        ("change", unknown): "Nothing to change",
        ("emit", "a", "{name: 1}"): "not valid JSON",
        ("emit", "a", '"\\u0000"'): "U+0000",
        ("emit", "a", "--file", "deep.json"): "nested too deeply",
        ("emit", "a", "--file", "broken.json"): "line 4",
        ("emit", "a", "--file", "huge.json"): "limit of 4 MiB",
        ("emit", "a", "1", "--file", "broken.json"): "not both",
        ("replay", unknown, "--since", "yesterday"): "--since",
        ("replay", unknown, "--since", "1h", "--until", "2h"): "earlier",
    }
    for done, words in zip(cli.each(*(("webhooks", *args) for args in cases)), cases.values(), strict=True):
        refused(done, words, status=2)
    refused(cli("webhooks", "log", unknown), "no webhook target or delivery", status=1)
