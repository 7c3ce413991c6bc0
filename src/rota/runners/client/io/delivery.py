"""Stores the outputs of one `async with` block, and withdraws those that differ from the spec if none matches it."""

import secrets
from dataclasses import dataclass, replace

from rota.errors import ObjectError
from rota.interfaces.sessions import Published, SessionRequest
from rota.io.logs.log import get_logger
from rota.objects.io.visibility import previous, sha256_of
from rota.objects.keys import verifying_key
from rota.runners.client.io.channel import SessionChannel, Upload
from rota.runners.client.output_rules import MediaRules, OutputRules, spec_error

log = get_logger("rota.engine")


@dataclass(frozen=True, slots=True)
class _Provisional:
    """A stored output that differs from the spec. `backup` is the key of a copy of the object that it has replaced."""

    name: str
    published: Published
    backup: str | None


class Delivery:
    """The outputs of one session, or of all sessions of a workspace."""

    def __init__(self, request: SessionRequest) -> None:
        self.rules = OutputRules(request)
        self._provisional: list[_Provisional] = []

    async def promote(
        self, channel: SessionChannel, upload: Upload, *, to: str | None, expect: object, rules: MediaRules | None
    ) -> Published:
        """Verifies an upload and stores it at its final key."""
        if rules is None:
            return await channel.promote(upload, to=to, expect=expect, rules=None)
        name, backups = to or upload.name, list[str | None]()

        async def on_mismatch(difference: str) -> None:
            self.rules.note_mismatch(rules, name, difference)
            backups.append(await _back_up(channel, upload, to))

        published = await channel.promote(upload, to=to, expect=expect, rules=replace(rules, on_mismatch=on_mismatch))
        self._provisional += (_Provisional(name, published, backup) for backup in backups)
        return published

    async def finish(self, channel: SessionChannel, error: BaseException | None = None) -> None:
        """Judges the outputs at the end of the block, which `error` has caused, if any. Safe to repeat.

        Raises:
            VerificationFailed: The block has succeeded, but no output matches the spec.
        """
        # A suspended job publishes the same files again, and a handler that has been stopped must not wait.
        if not isinstance(error, Exception | None):
            return
        outputs, self._provisional = self._provisional, []
        refusal = None
        for output in reversed(outputs):
            difference = self.rules.unmatched(output.name)
            await channel.with_keepalive(_settle(channel, output, keep=difference is None))
            if difference is not None and refusal is None:
                refusal = spec_error(difference)
        if refusal is not None and error is None:
            await channel.report_rejection(str(refusal))
            raise refusal


async def _back_up(channel: SessionChannel, upload: Upload, key: str | None) -> str | None:
    if key is None or await previous(channel.objects, key) is None:
        return None
    backup = verifying_key(channel.staging_key(upload.n), secrets.token_hex(8))
    await channel.objects.copy(key, backup)
    return backup


async def _settle(channel: SessionChannel, output: _Provisional, *, keep: bool) -> None:
    store, key = channel.objects, output.published.key
    try:
        # The key may have been written again meanwhile.
        if not keep and await sha256_of(store, key) == output.published.sha256:
            await (store.delete(key) if output.backup is None else store.copy(output.backup, key))
        if output.backup is not None:
            await store.delete(output.backup)
    except ObjectError as error:
        if not keep:
            log.warning("refused output was not withdrawn", output=key, error=str(error))
