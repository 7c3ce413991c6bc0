"""Which notifications make a worker responsible for a job, and when it passes the job on."""

from math import inf

import pytest

from rota.worker.claiming.offers import KEY_CHECK_S, RELAY_PAUSE_S, RELAY_S, STANDBY_S, Offers, read_notification


def offered(part, *, now=0):
    offers = Offers()
    offers.add("a", part, now=now)
    return offers


def overdue(offers, now, *, full=""):
    return offers.take_overdue(lambda kind: kind in full, now=now)


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ("mail", ("mail", "anyone")),
        ('["mail", ["other", "me"], []]', ("mail", "named")),
        ('["mail", ["me"], ["me"]]', ("mail", "named")),
        ('["mail", ["other"], ["me"]]', ("mail", "standby")),
        ('["mail", ["other"], ["third"]]', ("mail", "bystander")),
        ('["mail", [], []]', ("mail", "full")),
        ('["video", ["me"], []]', None),
        ("video", None),
        ('["mail"]', None),
        ("", None),
    ],
)
def test_a_notification_names_a_kind_and_this_workers_part(payload, expected):
    assert read_notification(payload, holder="me", kinds={"mail"}) == expected


@pytest.mark.parametrize(("part", "delay_s"), [("named", RELAY_S), ("muting", RELAY_S), ("standby", STANDBY_S)])
def test_a_responsible_worker_passes_a_job_on_once_if_it_has_not_caught_up_in_time(part, delay_s):
    offers = offered(part, now=5)
    assert offers.next_relay_at() == 5 + delay_s
    assert overdue(offers, 5 + delay_s - 0.001) == []
    assert overdue(offers, 5 + delay_s) == ["a"]
    assert (overdue(offers, 9), offers.next_relay_at()) == ([], inf)


@pytest.mark.parametrize("part", ["anyone", "bystander", "full"])
def test_other_hints_make_no_worker_responsible(part):
    assert not offered(part).open


def test_a_further_offer_can_only_bring_the_relay_forward():
    offers = offered("standby")
    offers.add("a", "named", now=0)
    offers.add("a", "named", now=0.01)
    assert offers.next_relay_at() == RELAY_S


def test_each_kind_is_passed_on_at_its_own_time():
    offers = offered("standby")
    offers.add("b", "named", now=0)
    assert [overdue(offers, RELAY_S), overdue(offers, STANDBY_S)] == [["b"], ["a"]]


@pytest.mark.parametrize("sent_at", [1, 1.01])
def test_a_claim_that_was_sent_after_the_offer_settles_it(sent_at):
    offers = offered("named", now=1)
    offers.caught_up("b", sent_at=sent_at)
    assert list(offers.open) == ["a"]
    offers.caught_up("a", sent_at=sent_at)
    assert not offers.open


@pytest.mark.parametrize(("part", "delay_s"), [("named", RELAY_S), ("standby", STANDBY_S)])
def test_an_offer_that_arrives_during_a_claim_stays_open(part, delay_s):
    offers = offered(part, now=1.001)
    offers.caught_up("a", sent_at=1)
    assert offers.next_relay_at() == 1.001 + delay_s


def test_a_claim_settles_only_the_earlier_of_two_offers_and_the_later_gets_its_own_time():
    offers = offered("named", now=0.99)
    offers.add("a", "named", now=1.001)
    offers.caught_up("a", sent_at=1)
    assert offers.next_relay_at() == 1 + RELAY_S


@pytest.mark.parametrize(
    ("parts", "expected"),
    [(["named"], ["a"]), (["named", "standby"], ["a"]), (["named", "named"], ["a"]), (["standby", "muting"], [])],
)
def test_a_full_worker_passes_on_at_once_the_jobs_that_name_it(parts, expected):
    offers = Offers()
    for part in parts:
        offers.add("a", part, now=0)
    assert overdue(offers, 0, full="b") == []
    assert overdue(offers, 0, full="a") == expected


def test_relays_are_a_pause_apart():
    offers = offered("named")
    assert overdue(offers, 0, full="a") == ["a"]
    offers.add("a", "named", now=0.001)
    assert overdue(offers, 0.001, full="a") == []
    assert offers.next_relay_at() == RELAY_PAUSE_S
    assert overdue(offers, RELAY_PAUSE_S, full="a") == ["a"]


def test_an_empty_claim_of_the_named_worker_leads_to_one_admission_a_second():
    offers = offered("standby")
    assert not offers.missed(0)
    offers.add("b", "named", now=0)
    assert [offers.missed(now) for now in (0, KEY_CHECK_S - 0.01, KEY_CHECK_S)] == [True, False, True]
