"""Finding and describing one job's calls in the exec servers' overviews."""

from rota.slots.client.address import Address
from rota.slots.client.io.status import ServerStatus, calls_of
from rota.slots.messages import JobView, Overview, ServiceView, WaitgroupView


def status(host: str, *jobs: JobView) -> ServerStatus:
    overview = Overview(host, 1, {"all": WaitgroupView(2, running=2)}, {"ocr": ServiceView("all")}, list(jobs))
    return ServerStatus(Address(host), overview)


def test_a_call_parked_at_several_servers_is_listed_once_with_its_best_position() -> None:
    statuses = [
        status("a", JobView("j.1", "c", "ocr", "waiting", ahead=5, for_s=3)),
        status("b", JobView("j.1", "c", "ocr", "waiting", ahead=2, for_s=3), JobView("jj.1", "c", "ocr", "running")),
        ServerStatus(Address("c"), error="away"),
    ]
    (call,) = calls_of("j", statuses)
    assert call.words == (
        "Its call of ocr has waited 3 s for a slot of http://b:8750; 2 ahead of it, 2 running; no estimate yet."
    )


def test_running_calls_are_listed_first() -> None:
    statuses = [
        status(
            "a",
            JobView("j.1", "c", "ocr", "waiting", ahead=0, eta_low_s=3, eta_high_s=90),
            JobView("j.2", "c", "ocr", "running", for_s=9),
        )
    ]
    assert [call.words for call in calls_of("j", statuses)] == [
        "Its command ocr has been running at http://a:8750 for 9 s.",
        "Its call of ocr has waited 0 s for a slot of http://a:8750; 0 ahead of it, 2 running; starts in 3 to 90 s.",
    ]


def test_an_offered_call_is_not_described_as_waiting() -> None:
    (call,) = calls_of("j", [status("a", JobView("j.1", "c", "ocr", "offered"))])
    assert call.words == "Its call of ocr has just been offered a slot of http://a:8750."
