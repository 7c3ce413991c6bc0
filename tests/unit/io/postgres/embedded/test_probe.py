"""Interpreting a server's first messages. The connection itself is tested against real servers."""

from pathlib import Path

import pytest

from rota.io.postgres.embedded.probe import ProbeResult, State, interpret_message, probe_server, startup_message


def error(code: str, text: str = "words") -> bytes:
    return f"SFATAL\0VFATAL\0C{code}\0M{text}\0\0".encode()


def test_the_startup_message_has_its_length_role_and_database() -> None:
    message = startup_message()
    assert int.from_bytes(message[:4]) == len(message)
    assert message[4:8] == b"\0\3\0\0"
    assert message[8:].startswith(b"user\0rota\0database\0rota\0")
    assert message.endswith(b"\0\0")


@pytest.mark.parametrize(
    ("kind", "body", "answer"),
    [
        (b"Z", b"I", ProbeResult(State.READY)),
        (b"R", b"\0\0\0\0", None),
        (b"R", b"\0\0\0\3", ProbeResult(State.REFUSED, "the server asks for a password")),
        (b"S", b"TimeZone\0UTC\0", None),
        (b"K", b"12345678", None),
        (b"N", error("01000"), None),
        (
            b"E",
            error("57P03", "the database system is starting up"),
            ProbeResult(State.STARTING, "the database system is starting up"),
        ),
        (b"E", error("53300"), ProbeResult(State.READY)),
        (
            b"E",
            error("3D000", 'database "rota" does not exist'),
            ProbeResult(State.REFUSED, 'database "rota" does not exist'),
        ),
        (b"E", b"", ProbeResult(State.REFUSED, "")),
    ],
)
def test_server_messages_are_interpreted(kind: bytes, body: bytes, answer: ProbeResult | None) -> None:
    assert interpret_message(kind, body) == answer


def test_a_missing_socket_means_unavailable(tmp_path: Path) -> None:
    assert probe_server(tmp_path) == ProbeResult(State.UNAVAILABLE)
    assert probe_server(tmp_path / ("long" * 100)) == ProbeResult(State.UNAVAILABLE)
