"""Implements the op `publishFiles`: several `publish` ops in one, with a bounded number of uploads at a time.

Each file gets an outcome of its own, so an engine repeats only the uploads that have failed.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from rota.io.cancellation import run_shielded
from rota.runners import ops
from rota.runners.agent.io.sessions.commands import OnProgress
from rota.runners.agent.io.sessions.dispatch import stop_all
from rota.runners.agent.io.sessions.transfers import OnBytes
from rota.runners.failures import OpFailure

UPLOADS_MAX: Final = 16
"""The concurrent uploads of one op: enough to hide a store's latency, and little memory."""
FAILURES_MAX: Final = 16
"""After this many retryable failures, the store is down or the URLs have expired, and no further upload starts."""
REPORT_S: Final = 0.25
"""The shortest interval between two progress reports."""

Publish = Callable[[ops.PublishArgs, OnBytes], Awaitable[ops.TransferResult]]


class BatchPublish:
    """One `publishFiles` op. `publish` uploads one file, and raises `OpFailure` if it cannot."""

    def __init__(self, args: ops.PublishFilesArgs, publish: Publish, progress: OnProgress) -> None:
        self._publish, self._progress = publish, progress
        self._pending = enumerate(args.files)
        self._outcomes = [ops.FileOutcome()] * len(args.files)
        self._sent = [0] * len(args.files)
        self._done = self._failures = 0
        self._report_at = 0.0

    async def run(self) -> ops.PublishFilesResult:
        """Uploads the files, starting them in their order."""
        workers = [asyncio.create_task(self._work()) for _ in range(min(UPLOADS_MAX, len(self._outcomes)))]
        try:
            await asyncio.gather(*workers)
        finally:
            await run_shielded(stop_all(workers))
        return ops.PublishFilesResult(files=tuple(self._outcomes))

    async def _work(self) -> None:
        for index, file in self._pending:
            if self._failures >= FAILURES_MAX:
                return
            try:
                self._outcomes[index] = ops.FileOutcome(result=await self._publish(file, partial(self._count, index)))
            except OpFailure as failure:
                self._outcomes[index] = ops.FileOutcome(error=failure.error)
                # A bucket with Object Lock refuses every file once, and the engine needs all of their checksums.
                if failure.error.content_md5 is None:
                    self._failures += 1 if failure.error.retryable else FAILURES_MAX
            self._done += 1
            self._report()

    def _count(self, index: int, sent: int, _total: int | None) -> None:
        self._sent[index] = sent
        self._report()

    def _report(self) -> None:
        now, total = asyncio.get_running_loop().time(), len(self._outcomes)
        if now >= self._report_at:
            self._report_at = now + REPORT_S
            self._progress(self._done / total, f"{self._done:,} of {total:,} files, {sum(self._sent):,} bytes")
