"""The timeouts, draining and closing of a gateway's connections."""

from rota.runners import messages
from rota.runners.gateway.core import events
from rota.runners.gateway.core.connections import HELLO_S
from tests.unit.runners.gateway.core.harness import CAPABILITIES, DESKTOP, JOB, POOL, Harness, closes, messages_of, of


def test_a_missing_or_second_hello_closes_the_connection() -> None:
    gateway = Harness()
    gateway(events.Opened(1, "h"))
    assert gateway.wait(9.9) == []
    assert closes(gateway.wait(0.2)) == [4400]
    gateway = Harness()
    gateway.connect()
    hello = messages.Hello(
        protocol_version="1.0", auth=messages.PoolAuth(credential="s", worker_name="w"), capabilities=CAPABILITIES
    )
    assert closes(gateway.receive(hello)) == [4400]


def test_silence_closes_a_connection_and_any_bytes_reset_the_timeout() -> None:
    gateway = Harness()
    gateway.connect()
    gateway.wait(40)
    gateway(events.BytesReceived(1))
    assert closes(gateway.wait(44)) == []
    assert closes(gateway.wait(2)) == [4408]
    assert gateway(events.Lost(1)) == []


def test_a_slow_authentication_does_not_count_as_a_missing_hello():
    gateway = Harness()
    gateway.hello()
    assert gateway.wait(HELLO_S + 1) == []


def test_a_runner_that_connects_to_a_stopping_gateway_is_drained_and_gets_no_jobs():
    gateway = Harness()
    gateway(events.Stop("deploy"))
    gateway.hello()
    _welcome, drain = messages_of(gateway(events.Verified(1, DESKTOP)))
    assert drain == messages.Drain(reason="deploy")
    assert of(events.Claim, gateway.receive(messages.Ready(free_slots=1))) == []


def test_a_stop_closes_only_the_connections_that_are_not_closing_yet():
    gateway = Harness()
    gateway.connect(1)
    gateway.connect(2, DESKTOP)
    gateway.hello(3)
    gateway.receive(messages.Bye(reason="done"), at=1)
    assert [close.connection for close in of(events.Close, gateway(events.Stop("deploy")))] == [2, 3]


def test_a_long_reason_is_cut_for_the_close_frame_but_not_for_the_bye():
    gateway = Harness()
    gateway.hello()
    bye, close = gateway(events.Refused(1, 4401, "x" * 200))
    assert (bye.frame.message.reason, close.reason) == ("x" * 200, "x" * 120)


def test_only_a_welcomed_runner_is_recorded_as_disconnected_and_its_job_stays_live():
    gateway = Harness()
    gateway.connect(1)
    gateway.run()
    gateway.hello(2)
    assert gateway(events.Lost(2)) == []
    assert gateway(events.Lost(1)) == [events.Seen(1, POOL, None, "the connection is gone")]
    assert gateway.core.jobs[JOB].conn is None
