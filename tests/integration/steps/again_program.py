"""Tasks that carry their state through `rota.Again`. A child process imports them."""

from dataclasses import dataclass

import rota


@dataclass
class Line:
    raw: bytes


async def returning(lines: list[Line]):
    return _next(lines, await rota.current().receive("line", "lines"))


def raising(lines: list[Line]):
    outcome = _next(lines, rota.current().receive_sync("line", "lines"))
    if isinstance(outcome, rota.Again):
        raise outcome
    return outcome


def _next(lines, text):
    rota.current().emit(len(lines))
    if text == "end":
        return [line.raw.decode() for line in lines]
    return rota.Again(payload={"lines": [*lines, Line(text.encode())]})
