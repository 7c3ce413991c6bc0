"""The wants of one process over many connections."""

from datetime import UTC, datetime
from typing import Any

import pytest

from rota.model.machines import FailingMachine
from rota.slots.client.demand import Demand
from rota.slots.client.events import (
    Accept,
    Announced,
    CallEnded,
    Command,
    Dropped,
    Event,
    GiveUp,
    HealthChanged,
    Lose,
    Offered,
    PositionRequested,
    Preference,
    Refuse,
    Refused,
    Requeue,
    Search,
    Searched,
    Send,
    Settle,
    SlotRequested,
    Ticked,
    Unsendable,
    Withdrawn,
)
from rota.slots.messages import Cancel, Decline, ErrorCode, Query, Receipt, Unwant, Want
from tests.invariants import check_demand

RECEIPT = Receipt(ended_by="exit", exit=0)


class Harness:
    """Drives a `Demand` with a manual clock, and checks its invariants after each event."""

    def __init__(self) -> None:
        self.demand = Demand()
        self.now = 100.0

    def __call__(self, event: Event) -> list[Command]:
        commands = self.demand.handle(event, self.now)
        check_demand(self.demand)
        return commands

    def wants(self, job_id: str, service: str = "ocr", **options: Any) -> list[Command]:
        give_up_at = options.pop("give_up_at", None)
        return self(SlotRequested(Want(job_id, service, **options), give_up_at))

    def hello(
        self, connection: int, *services: str, address: int = 0, only: str | None = None, **options: Any
    ) -> list[Command]:
        return self(Announced(connection, {address: only}, frozenset(services or ("ocr",)), **options))


@pytest.fixture
def harness() -> Harness:
    return Harness()


@pytest.mark.parametrize("code", [ErrorCode.RUNNING, ErrorCode.UNKNOWN_JOB, ErrorCode.DUPLICATE_WANT])
def test_a_stale_error_does_not_affect_a_running_command(harness: Harness, code: ErrorCode) -> None:
    harness.hello(1)
    harness.wants("j")
    harness(PositionRequested("j"))
    assert harness(Offered(1, "j")) == [Accept(1, "j")]
    assert harness(Refused(1, "j", code, "it waits no more")) == []
    assert harness(CallEnded(1, "j", RECEIPT)) == [Settle("j", RECEIPT)]


def test_a_want_rejected_as_a_bad_frame_fails_once_all_servers_have_rejected_it(harness: Harness) -> None:
    harness.hello(1)
    harness.hello(2)
    harness.wants("j")
    assert harness(Refused(2, "j", ErrorCode.BAD_FRAME, "no such thing")) == []
    assert harness(Refused(1, "j", ErrorCode.BAD_FRAME, "no such thing")) == [Search("j")]
    assert harness(Searched("j")) == [Refuse("j", ErrorCode.BAD_FRAME, "no such thing")]


def test_a_want_is_parked_wherever_its_service_was_announced(harness: Harness) -> None:
    harness.hello(1)
    harness.hello(2, "transcode")
    harness.hello(3, "ocr", "transcode")
    assert harness.wants("j") == [Send(1, Want("j", "ocr")), Send(3, Want("j", "ocr"))]


def test_a_new_connection_gets_the_waiting_wants_by_priority_and_age(harness: Harness) -> None:
    harness.wants("old")
    harness.now += 1
    harness.wants("new")
    harness.now += 1
    harness.wants("urgent", priority=9)
    assert harness.hello(1) == [
        Send(1, Want("urgent", "ocr", priority=9)),
        Send(1, Want("old", "ocr")),
        Send(1, Want("new", "ocr")),
    ]


def test_the_first_offer_is_accepted_and_the_others_are_withdrawn_or_declined(harness: Harness) -> None:
    for number in (1, 2, 3):
        harness.hello(number)
    harness.wants("j")
    assert harness(Offered(2, "j")) == [Accept(2, "j"), Send(1, Unwant("j")), Send(3, Unwant("j"))]
    assert harness(Offered(3, "j")) == [Send(3, Decline("j"))], "it crossed with our UNWANT"
    assert harness(CallEnded(2, "j", RECEIPT)) == [Settle("j", RECEIPT)]
    assert harness(Offered(1, "j")) == [Send(1, Decline("j"))], "nobody wants it any more"


def test_an_offer_for_an_unknown_want_is_declined(harness: Harness) -> None:
    harness.hello(1)
    assert harness(Offered(1, "unknown")) == [Send(1, Decline("unknown"))]


def test_a_want_that_is_withdrawn_is_withdrawn_everywhere(harness: Harness) -> None:
    harness.hello(1)
    harness.hello(2)
    harness.wants("j")
    assert harness(Withdrawn("j")) == [Send(1, Unwant("j")), Send(2, Unwant("j"))]
    assert harness(Withdrawn("j")) == []


def test_withdrawing_a_running_call_cancels_it_on_its_connection(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("j")
    harness(Offered(1, "j"))
    assert harness(Withdrawn("j")) == [Send(1, Cancel("j"))]
    assert harness(CallEnded(1, "j", RECEIPT)) == [], "its receipt is ignored"


def test_a_disconnect_loses_only_the_commands_on_that_connection(harness: Harness) -> None:
    harness.hello(1)
    harness.hello(2)
    harness.wants("runs")
    harness.wants("waits")
    harness(Offered(1, "runs"))
    assert harness(Dropped(1)) == [Lose("runs")]
    assert harness(Offered(2, "waits")) == [Accept(2, "waits")], "no UNWANT on the lost connection"


def test_a_reconnect_registers_the_current_wants_again(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("a")
    harness.wants("b")
    harness(Dropped(1))
    assert harness.hello(2) == [Send(2, Want("a", "ocr")), Send(2, Want("b", "ocr"))]


def test_an_unexpected_done_is_ignored(harness: Harness) -> None:
    harness.hello(1)
    harness.hello(2)
    harness.wants("j")
    assert harness(CallEnded(1, "j", RECEIPT)) == [], "a DONE without a JOB"
    harness(Offered(1, "j"))
    assert harness(CallEnded(2, "j", RECEIPT)) == []
    assert harness(CallEnded(1, "unknown", RECEIPT)) == []


def test_a_want_times_out_and_reports_whether_its_service_was_offered(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("j", give_up_at=130.0)
    harness.wants("k", "speech", give_up_at=130.0)
    harness.wants("patient")
    assert harness.demand.due_at == 130.0
    harness.now = 129.9
    assert harness(Ticked()) == []
    harness.now = 130.0
    assert harness(Ticked()) == [Send(1, Unwant("j")), GiveUp("j", True), GiveUp("k", False)]
    assert harness.demand.waiting() == ["patient"]
    assert harness.demand.due_at is None


def test_a_call_with_a_slot_does_not_time_out(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("j", give_up_at=130.0)
    harness(Offered(1, "j"))
    harness.now = 200.0
    assert harness(Ticked()) == []


def test_wants_follow_a_change_of_services(harness: Harness) -> None:
    harness.hello(1, "ocr")
    harness.wants("j")
    harness.wants("k", "speech")
    assert harness.hello(1, "speech") == [Send(1, Unwant("j")), Send(1, Want("k", "speech"))]


def test_nothing_is_parked_on_a_draining_server(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("j")
    assert harness.hello(1, draining=True) == [Send(1, Unwant("j"))]
    assert harness.wants("k") == []


def test_an_address_for_one_service_gets_only_its_wants(harness: Harness) -> None:
    harness.hello(1, "ocr", "speech", only="speech")
    assert harness.wants("j") == []
    assert harness.wants("k", "speech") == [Send(1, Want("k", "speech"))]


def test_a_legacy_address_may_offer_any_service(harness: Harness) -> None:
    harness(Announced(-1, {0: None}, None))
    assert harness.wants("j", "anything") == [Send(-1, Want("j", "anything"))]


@pytest.mark.parametrize("code", [ErrorCode.NO_OFFER, ErrorCode.OFFER_EXPIRED])
def test_a_job_sent_after_its_offer_expired_is_requeued(harness: Harness, code: ErrorCode) -> None:
    harness.hello(1)
    harness.hello(2)
    harness.wants("j")
    harness(Offered(1, "j"))
    assert harness(Refused(1, "j", code, "")) == [Requeue("j"), Send(1, Want("j", "ocr")), Send(2, Want("j", "ocr"))]
    assert harness(Refused(1, "j", ErrorCode.NO_OFFER, "")) == [], "both errors may arrive for one offer"
    assert harness(Offered(1, "j")) == [Accept(1, "j"), Send(2, Unwant("j"))]


def test_a_job_that_is_refused_will_not_run(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("j")
    harness(Offered(1, "j"))
    assert harness(Refused(1, "j", ErrorCode.BAD_FRAME, "no")) == [Requeue("j"), Search("j")]
    assert harness(Searched("j")) == [Refuse("j", ErrorCode.BAD_FRAME, "no")]


def test_a_job_that_is_too_large_frees_its_slot_at_once(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("j")
    harness(Offered(1, "j"))
    assert harness(Unsendable("j", "large")) == [Send(1, Decline("j")), Requeue("j"), Search("j")]
    assert harness(Searched("j")) == [Refuse("j", ErrorCode.FRAME_TOO_LARGE, "large")]


def test_a_rejected_want_waits_elsewhere_and_is_not_resent(harness: Harness) -> None:
    harness.hello(1)
    harness.hello(2)
    harness.wants("j")
    assert harness(Refused(1, "j", ErrorCode.UNKNOWN_SERVICE, "")) == []
    assert harness(Ticked()) == []
    assert harness(Offered(2, "j")) == [Accept(2, "j")]


def test_a_full_server_is_retried_on_the_next_tick(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("j")
    harness(Refused(1, "j", ErrorCode.TOO_MANY_WANTS, ""))
    assert harness.wants("k") == [], "it would be refused like the one before"
    assert harness(Ticked()) == [Send(1, Want("j", "ocr")), Send(1, Want("k", "ocr"))]


def test_stale_errors_do_not_affect_a_waiting_want(harness: Harness) -> None:
    harness.hello(1)
    harness.wants("j")
    for code in (ErrorCode.UNKNOWN_JOB, ErrorCode.DUPLICATE_WANT, ErrorCode.NO_OFFER):
        assert harness(Refused(1, "j", code, "")) == []
    assert harness(Refused(1, "unknown", ErrorCode.UNKNOWN_JOB, "")) == []
    assert harness(Offered(1, "j")) == [Accept(1, "j")]


def test_the_position_is_queried_wherever_the_want_is_parked(harness: Harness) -> None:
    harness.hello(1)
    harness.hello(2)
    harness.wants("j")
    assert harness(PositionRequested("j")) == [Send(1, Query("j")), Send(2, Query("j"))]
    harness(Offered(1, "j"))
    assert harness(PositionRequested("j")) == []
    assert harness(PositionRequested("unknown")) == []


def test_a_backlog_counts_only_for_the_addresses_that_could_serve_it(harness: Harness) -> None:
    harness.hello(1, "ocr", address=0)
    harness.hello(2, "speech", address=1)
    assert harness.demand.waiting_since(0) is None
    harness.wants("j", "ocr")
    assert harness.demand.waiting_since(0) == 100.0
    assert harness.demand.waiting_since(1) is None
    harness.now = 105.0
    harness.wants("k", "unheard")
    assert harness.demand.waiting_since(1) == 105.0, "nothing offers it: any address may have an instance that does"
    harness(Offered(1, "j"))
    assert harness.demand.waiting_since(0) == 105.0
    assert harness.demand.placed_on("j") == 1


def server(number: int, name: str | None, *, draining: bool = False) -> Announced:
    return Announced(number, {0: None}, frozenset({"cut"}), draining, f"start{number}", name)


@pytest.mark.parametrize("leaves", [Dropped(2), server(2, "b", draining=True)])
def test_a_retry_uses_the_server_that_it_failed_on_only_while_there_is_no_other(leaves: Event) -> None:
    handle, want = Harness(), Want("j", "cut")
    handle(server(1, "a"))
    assert handle(SlotRequested(want, None, Preference(frozenset("a")))) == [Send(1, want)]
    assert handle(server(2, "b")) == [Send(1, Unwant("j")), Send(2, want)]
    assert handle(Offered(1, "j")) == []
    assert handle(leaves)[-1] == Send(1, want)


def test_a_want_that_avoids_only_a_resting_server_stays_within_the_claim_share() -> None:
    handle, want = Harness(), Want("j", "cut", tenant="acme")
    handle(server(1, "a"))
    handle(server(2, "b"))
    handle(HealthChanged({("cut", "a"): FailingMachine("exec", "cut", "a", "", datetime.now(UTC), "acme")}))
    assert handle(SlotRequested(want)) == [Send(2, want)]
    assert not handle.demand.selective()


@pytest.mark.parametrize("name", [None, "clone"])
def test_servers_without_a_unique_name_are_told_apart(name: str | None) -> None:
    handle = Harness()
    handle(server(1, name))
    handle(server(2, name))
    assert handle.demand.offering("cut") == ["start1", "start2"]
