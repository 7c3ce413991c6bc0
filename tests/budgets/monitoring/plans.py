"""Records the statements that Rota sends, and counts the work of their plans on another connection."""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from typing import Any
from unittest import mock

from rota.io.postgres.database import Connection, Database
from tests.pages import ROOT


@dataclass(frozen=True)
class Sent:
    """A statement with its arguments."""

    text: str
    args: Sequence[Any]

    @property
    def name(self) -> str:
        """The name of its file."""
        first_line = self.text.partition("\n")[0]
        return _files_by_first_line().get(first_line, first_line)


@cache
def _files_by_first_line() -> dict[str, str]:
    return {file.read_text().partition("\n")[0]: file.name for file in (ROOT / "src").rglob("*.sql")}


@contextmanager
def recording() -> Iterator[list[Sent]]:
    """Collects the statements of all pools in this process."""
    sent, fetch = [], Database.fetch

    async def record(self: Database, text: str, *args: Any, conn: Connection | None = None) -> list[Any]:
        sent.append(Sent(text, args))
        return await fetch(self, text, *args, conn=conn)

    with mock.patch.object(Database, "fetch", record):
        yield sent


class Session:
    """A connection that keeps the plan of each statement, as one of Rota's pool does."""

    def __init__(self, conn: Connection) -> None:
        self._conn = conn
        self._prepared = {}
        self._work = {}

    async def plan(self, sent: Sent) -> None:
        """Plans a statement for the tables as they are, without running it."""
        await self._conn.execute(f"EXPLAIN {await self._execute_command(sent)}")

    async def work(self, sent: Sent) -> Counter[str]:
        """Runs a statement and undoes its effects. Rows count too, because a loop over a sorted set reads no buffer."""
        command = await self._execute_command(sent)
        if command not in self._work:
            self._work[command] = await self._run(command)
        return self._work[command]

    async def _run(self, command: str) -> Counter[str]:
        await self._conn.execute("BEGIN")
        try:
            explained = await self._conn.fetchval(
                f"EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, COSTS OFF, FORMAT JSON) {command}"
            )
        finally:
            await self._conn.execute("ROLLBACK")
        return _work_of(json.loads(explained)[0]["Plan"])

    async def _execute_command(self, sent: Sent) -> str:
        """EXPLAIN would plan for the values of bound parameters, so the arguments become literals."""
        if sent.text not in self._prepared:
            self._prepared[sent.text] = await self._conn.prepare(sent.text, name=f"sent_{len(self._prepared)}")
        prepared = self._prepared[sent.text]
        if not sent.args:
            return f"EXECUTE {prepared.get_name()}"
        types = [f"{one.schema}.{one.name}" for one in prepared.get_parameters()]
        quoted = ", ".join(f"quote_nullable(${number}::{name})" for number, name in enumerate(types, 1))
        literals = await self._conn.fetchrow(f"SELECT {quoted}", *sent.args)
        return f"EXECUTE {prepared.get_name()} ({', '.join(literals)})"


def _work_of(plan: dict[str, Any]) -> Counter[str]:
    return Counter(buffers=plan["Shared Hit Blocks"] + plan["Shared Read Blocks"], rows=round(_rows_handled(plan)))


def _rows_handled(node: dict[str, Any]) -> float:
    each_loop = sum(value for name, value in node.items() if name.startswith(("Actual Rows", "Rows Removed")))
    return each_loop * node["Actual Loops"] + sum(map(_rows_handled, node.get("Plans", ())))
