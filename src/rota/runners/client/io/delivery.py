"""Stores the outputs of one `async with` block, and withdraws its films if they do not contain what was ordered."""

import asyncio
import posixpath
from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial

from rota.errors import RotaError, VerificationFailed
from rota.interfaces.sessions import Published, SessionRequest
from rota.interfaces.suspension import is_suspension
from rota.runners.client.io.channel import SessionChannel, Upload
from rota.runners.client.io.downloads import temporary_folder
from rota.runners.client.io.output_set import OutputSet
from rota.runners.client.io.provisional import Provisional
from rota.runners.client.io.published_playlists import PublishedPlaylists
from rota.runners.client.io.staged_sources import StagedSources
from rota.runners.client.order import Candidate, Order, spec_error
from rota.runners.client.output_rules import MediaRules, OutputRules, names_playlist
from rota.runners.client.output_sets import SetRequest, set_request
from rota.runners.media.expectation import media_of
from rota.runners.media.film import Film
from rota.runners.media.requested import Sources


class Delivery:
    """The outputs of one session, or of all sessions of a workspace."""

    def __init__(self, request: SessionRequest) -> None:
        self.rules = OutputRules(request)
        self.sources = StagedSources()
        self._step_key, self._own_step = request.step_key, request.step_key()
        self._order = Order(request)
        self._provisional = Provisional(request)
        self._playlists = PublishedPlaylists()
        self._stored: list[str] = []
        self._held: list[tuple[OutputSet, int]] = []
        self._held_folders = AsyncExitStack()
        self._is_finished = False

    # Single files

    async def promote(
        self, channel: SessionChannel, upload: Upload, *, to: str | None, expect: object, rules: MediaRules | None
    ) -> Published:
        """Verifies an upload and stores it at its final key."""
        key, media, store = channel.final_key(upload, to), media_of(expect), channel.objects
        is_playlist, is_ordered = names_playlist(upload.name, key), self._order.requested is not None
        is_checked = is_playlist and (is_ordered or media is not None)
        add = partial(self._provisional.add, store, key, upload.claimed.sha256)
        if is_checked and (media is None or not self._is_in_step()):
            await channel.with_keepalive(add(is_in_step=self._is_in_step()))
        elif is_ordered and self.rules.is_segment(upload.name) and not self._is_in_step():
            await channel.with_keepalive(add(is_segment=True))
        if rules is not None and self._order.is_open(rules.kind, key):
            candidate = partial(Candidate, key, rules.kind, expect=media)
            rules = replace(rules, on_film=lambda film: self._admit(channel, upload, candidate(film)))
        published = await channel.promote(upload, to=key, expect=None if is_playlist else media, rules=rules)
        self._stored.append(key)
        self._playlists.note(posixpath.normpath(upload.name), key)
        if is_checked:
            self._playlists.expected[key] = media
        return published

    async def _admit(self, channel: SessionChannel, upload: Upload, candidate: Candidate) -> None:
        """Records a measured file before it is stored. Unless the spec is met, it is stored provisionally."""
        order, key = self._order, candidate.name
        was_met = order.is_met(())
        order.record(key, [candidate])
        judge = partial(order.refusal, candidates=[candidate])
        if judge(()) is None:
            return
        if not isinstance(candidate.film, Film) and self._is_in_step():
            order.record(key, [])
            return
        has_duration = candidate.expect is not None and candidate.expect.duration_s is not None
        # A retry would skip both a finished step and the verdict.
        if not (self._is_in_step() or has_duration or (was_met and not order.is_met(()))):
            await self._provisional.add(channel.objects, key, upload.claimed.sha256)
        elif difference := await self._difference(channel, judge):
            order.record(key, [])
            raise spec_error(difference)

    # Sets

    def set_request(self, paths: Mapping[str, str], to: str, expect: object) -> SetRequest:
        """Checks the arguments of `publish_set`, before anything is uploaded."""
        request = set_request(paths, to, expect)
        for name, path in paths.items():
            self.rules.of(path, request.folder + name)
        return request

    async def promote_set(
        self, channel: SessionChannel, request: SetRequest, uploads: Sequence[Upload]
    ) -> dict[str, Published]:
        """Verifies uploads together and stores them. If no output matches the spec yet, `finish` stores them."""
        try:
            return await channel.with_keepalive(self._promote_set(channel, request, uploads))
        except VerificationFailed as error:
            await channel.report_rejection(str(error))
            raise

    async def _promote_set(
        self, channel: SessionChannel, request: SetRequest, uploads: Sequence[Upload]
    ) -> dict[str, Published]:
        cleanup = channel.outputs.cleanup
        async with AsyncExitStack() as stack:
            try:
                outputs = OutputSet(channel, request, await stack.enter_async_context(temporary_folder()))
                await outputs.fetch(uploads)
            finally:
                discarding = cleanup.start(cleanup.discard(*(channel.staging_key(one.n) for one in uploads)))
            films = await outputs.verify(self.rules, self._order, partial(self.sources.films, channel))
            if await self._admit_set(channel, films):
                await outputs.store()
                keys = [published.key for published in outputs.published().values()]
                self._stored += keys
                self._playlists.forget(keys)
            else:
                self._held.append((outputs, len(self._stored)))
                self._held_folders.push_async_callback(stack.pop_all().aclose)
        await asyncio.wait([discarding])
        return outputs.published()

    async def _admit_set(self, channel: SessionChannel, films: Mapping[str, Sequence[Candidate]]) -> bool:
        """Records the films of a set, and returns whether it may be stored at once."""
        candidates = [candidate for found in films.values() for candidate in found]
        if self._order.uneven(candidates, ()) is not None:
            sources = await self.sources.films(channel) if self._order.may_inherit(candidates) else ()
            if difference := self._order.uneven(candidates, sources):
                raise spec_error(difference)
        for key, found in films.items():
            self._order.record(key, found)
        difference = await self._difference(channel, partial(self._order.refusal, candidates=candidates))
        if difference is not None and self._is_in_step():
            for key in films:
                self._order.record(key, [])
            raise spec_error(difference)
        return difference is None

    # The verdict

    async def finish(self, channel: SessionChannel, error: BaseException | None = None) -> None:
        """Judges the outputs at the end of the block, which `error` has caused, if any. Safe to repeat.

        Raises:
            VerificationFailed: The block has succeeded, but its outputs do not contain what was ordered.
        """
        if self._is_finished or (self._order.requested is None and not self._playlists.expected):
            return
        self._is_finished = True
        try:
            if isinstance(error, Exception | None):
                await channel.with_keepalive(self._settle(channel))
        except RotaError as failure:
            if error is None:
                if isinstance(failure, VerificationFailed):
                    await channel.report_rejection(str(failure))
                raise
        finally:
            # A suspended job may be waiting for a review of its preview, and publishes the same files again.
            withdraws = bool(self._provisional) and not (error is not None and is_suspension(error))
            if withdraws or self._held:
                # A handler that has been stopped must not wait.
                channel.outputs.cleanup.start(self._abandon(channel, withdraws=withdraws))

    async def _settle(self, channel: SessionChannel) -> None:
        store = channel.objects
        earlier = dict(await self._provisional.earlier(store))
        try:
            for key, note in earlier.items():
                if note.is_in_step and key not in self._stored:
                    if note.refusal is not None:
                        raise VerificationFailed(note.refusal)
                    self._playlists.expected[key] = None
            if difference := await self._difference(channel, self._order.refusal, is_complete=True):
                raise spec_error(difference)
        except RotaError as error:
            await self._withdraw(channel, str(error) if isinstance(error, VerificationFailed) else None)
            raise
        is_met = self._order.is_met(self.sources.known)
        await self._provisional.keep(store, {*self._stored, *self._playlists.expected, *(earlier if is_met else ())})
        await self._withdraw(channel, None)
        for outputs, stored_before in self._held:
            await outputs.store(superseded=set(self._stored[stored_before:]))
        self._held.clear()
        await self._held_folders.aclose()

    async def _abandon(self, channel: SessionChannel, *, withdraws: bool) -> None:
        """Ends a block that has reached no verdict."""
        await self._held_folders.aclose()
        if withdraws and (self._playlists.expected or self._order.refusal(self.sources.known)):
            await self._withdraw(channel, None)
        elif withdraws:
            await self._provisional.keep(channel.objects, self._stored)

    async def _withdraw(self, channel: SessionChannel, refusal: str | None) -> None:
        await self._provisional.withdraw(channel.objects, refusal, with_segments=bool(self._playlists.expected))

    async def _difference(
        self, channel: SessionChannel, judge: Callable[[Sources], str | None], *, is_complete: bool = False
    ) -> str | None:
        """Calls `judge`, and again with the evidence that costs downloads for as long as it finds a difference."""
        if is_complete or judge(()) is not None:
            try:
                sources = partial(self.sources.films, channel)
                for key, found in (await self._playlists.check(channel, self._order.requested, sources)).items():
                    self._order.record(key, found)
            except VerificationFailed:
                if is_complete:  # otherwise the segments may still follow
                    raise
        difference = judge(())
        return judge(await self.sources.films(channel)) if difference and self._order.may_inherit() else difference

    def _is_in_step(self) -> bool:
        """Returns whether the caller is in a step that has begun inside the block."""
        return self._step_key() != self._own_step
