"""Declares the task that has a key, and the tasks that wait for it."""

import json
from contextlib import AbstractContextManager
from datetime import timedelta
from typing import Any, Protocol

import rota
from tests.conformance.reruns import plain
from tests.conformance.reruns.keys.histories import KEYS, Program
from tests.conformance.reruns.plain import resolved
from tests.conformance.reruns.tasks import TASK_OPTIONS


class Table(Protocol):
    """What the tasks read and write."""

    program: Program
    newest: int
    callbacks: dict[int, list[rota.BatchResult]]

    def running(self, version: int) -> AbstractContextManager[None]: ...

    async def write(self, item: int, version: int) -> None: ...


class KeyTasks:
    """The tasks of an app."""

    table: Table

    def __init__(self, app: rota.App) -> None:
        @app.task(name="async_sync", **TASK_OPTIONS)
        async def async_sync(version: int, items: list[int]) -> None:
            await self._sync(version, items)

        @app.task(name="plain_sync", **TASK_OPTIONS)
        def plain_sync(version: int, items: list[int]) -> None:
            plain.as_plain(self._sync)(version, items)

        @app.task(name="neighbour")
        async def neighbour() -> None: ...

        @app.task(name="callback")
        async def callback(version: int) -> None:
            self.table.callbacks[version] = [job async for job in rota.current().batch_results()]

        @app.task(name="joiner")
        async def joiner(job_id: str) -> None:
            await rota.current().join("join", [job_id])

        self.neighbour = neighbour
        self.callback = callback
        self.joiner = joiner
        self._async_sync = async_sync
        self._plain_sync = plain_sync

    @property
    def sync(self) -> Any:
        """The task that has the key."""
        return self._plain_sync if self.table.program.is_plain else self._async_sync

    async def _sync(self, version: int, items: list[int]) -> None:
        table, ctx = self.table, rota.current()
        with table.running(version):
            if table.program.shape in ("has a checkpoint", "continues with Again"):
                await self._write_from_checkpoint(version, items)
                return
            await plain.step("first", self._write, version, items[:1])
            if table.program.shape == "sleeps after a step":
                await resolved(ctx.sleep("pause", timedelta(minutes=25)))
            elif version == 1:
                job = self.sync.using(dedupe=KEYS[table.program.key]).new(table.newest + 1, items)
                await resolved(ctx.join("join", [await resolved(ctx.spawn("next", job))]))
            await plain.step("rest", self._write, version, items[1:])

    async def _write_from_checkpoint(self, version: int, items: list[int]) -> None:
        ctx = rota.current()
        if not self.table.program.reads_payload:
            # Rota cannot know that a checkpoint belongs to a version which the task has read.
            await self._write(version, items)
            return
        for position in range(json.loads(ctx.job.progress or "{}").get("next", 0), len(items)):
            await self.table.write(items[position], version)
            ctx.progress(next=position + 1)
            if self.table.program.shape == "continues with Again" and position == 0:
                raise rota.Again(after_s=15 * 60)

    async def _write(self, version: int, items: list[int]) -> None:
        if not self.table.program.reads_payload:
            version = self.table.newest
        for item in items:
            await self.table.write(item, version)
            rota.current().progress()
