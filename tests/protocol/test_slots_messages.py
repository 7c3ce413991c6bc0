"""The slot protocol's frames against golden files, which other implementations can rely on."""

import json
from pathlib import Path
from typing import Any

import pytest

from rota.errors import ProtocolError
from rota.slots.messages import ClientMessage, ServerMessage, encode, from_client, from_server

FIXTURES = sorted((Path(__file__).parent / "fixtures" / "slots").glob("*.json"))
TYPES = {kind.__struct_config__.tag: kind for kind in (*ClientMessage.__args__, *ServerMessage.__args__)}


def decode(frame: str | bytes) -> Any:
    return from_client(frame) or from_server(frame)


@pytest.mark.parametrize("path", FIXTURES, ids=lambda path: path.stem)
def test_each_golden_frame_round_trips(path: Path) -> None:
    frame = path.read_text().strip()
    message = decode(frame)
    assert isinstance(message, TYPES[path.stem.split(".")[0].upper()])
    assert encode(message).decode() == frame


def test_each_type_has_a_golden_frame() -> None:
    assert {path.stem.split(".")[0].upper() for path in FIXTURES} == set(TYPES)


@pytest.mark.parametrize("path", FIXTURES, ids=lambda path: path.stem)
def test_unknown_fields_are_ignored(path: Path) -> None:
    content = json.loads(path.read_text())
    more = {"news": {"deep": [1, None]}, **content, "more": 1}
    if "receipt" in more:
        more["receipt"] = {**more["receipt"], "gpu_s": 1.5}
    assert decode(json.dumps(more)) == decode(path.read_text())


@pytest.mark.parametrize("path", FIXTURES, ids=lambda path: path.stem)
def test_a_missing_required_field_is_named_in_the_error(path: Path) -> None:
    content = json.loads(path.read_text())
    for field in TYPES[content["type"]].__struct_fields__:
        if field not in content or field in {f for f, d in zip(*_defaults(TYPES[content["type"]]), strict=True) if d}:
            continue
        less = {name: value for name, value in content.items() if name != field}
        with pytest.raises(ProtocolError, match=rf"{content['type']} frame.*`{field}`"):
            decode(json.dumps(less))


def _defaults(kind: Any) -> tuple[list[str], list[bool]]:
    fields = list(kind.__struct_fields__)
    without = len(fields) - len(kind.__struct_defaults__)
    return fields, [number >= without for number in range(len(fields))]
