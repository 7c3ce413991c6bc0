"""Implements `ctx.batch_results()`, with which the follow-up of a batch reads the results of the batch's jobs."""

from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterator, Sequence
from functools import partial
from typing import Any, Final

from rota.errors import BatchNotFound, SettingsError
from rota.model.ids import JobId
from rota.queue.batch_results import BatchReader, BatchResult, BatchSize, check_complete, pages_of
from rota.worker.io.execution.ctx.borrowed import block_on, would_block
from rota.worker.io.execution.host import Host

WOULD_BLOCK: Final = (
    "Iterating over ctx.batch_results() would block the event loop. Use `await ctx.batch_results()` or `async for`."
)


class BatchResults:
    """The object that `ctx.batch_results()` returns. Each iteration, and each `await`, reads the results anew."""

    __slots__ = ("_host", "_job_id", "_reader")

    def __init__(self, host: Host, job_id: JobId) -> None:
        self._host = host
        self._job_id = job_id
        self._reader: BatchReader = host.batch_reader(job_id)

    def __await__(self) -> Generator[Any, None, list[BatchResult]]:
        return self._all().__await__()

    async def __aiter__(self) -> AsyncIterator[BatchResult]:
        for page in await self._pages():
            for result in await self._read(page):
                yield result

    def __iter__(self) -> Iterator[BatchResult]:
        if would_block(self._host):
            raise SettingsError(WOULD_BLOCK)
        for page in self._wait_for(self._pages):
            yield from self._wait_for(partial(self._read, page))

    async def _all(self) -> list[BatchResult]:
        return [result async for result in self]

    async def _pages(self) -> list[Sequence[JobId]]:
        batch = await self._reader.followed_by(self._job_id)
        if batch is None:
            raise BatchNotFound(
                f"Job {self._job_id} is not the follow-up of a batch, or retention has deleted the batch. "
                "Use ctx.batch_results() in the job given as then=…, and app.batch_results(batch_id) elsewhere."
            )
        ids = await self._reader.job_ids(batch.id, after=None, limit=None)
        check_complete(batch.id, BatchSize(batch.jobs, stored=len(ids)))
        return pages_of(ids)

    async def _read(self, page: Sequence[JobId]) -> list[BatchResult]:
        results = await self._reader.results(page, self._host.handler.registry.decode_result)
        if len(results) < len(page):
            raise BatchNotFound(f"Jobs of the batch were deleted while job {self._job_id} was reading their results.")
        return results

    def _wait_for[T](self, work: Callable[[], Awaitable[T]]) -> T:
        with self._host.blocking_loop() as loop:
            return block_on(work, loop=loop, host=self._host, job_id=self._job_id)
