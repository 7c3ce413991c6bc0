"""The timeouts, draining and closing of a gateway's connections."""

from rota.runners import messages
from rota.runners.gateway.core import events
from tests.unit.runners.gateway.core.harness import CAPABILITIES, Harness, closes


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
