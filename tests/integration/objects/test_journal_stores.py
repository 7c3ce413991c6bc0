"""Journals that another engine wrote, on an S3 server that has few features and unreliable listings."""

import hashlib
import json
from xml.sax.saxutils import escape

import pytest
from aiohttp import web

import rota
from rota.objects.credentials import Credentials
from rota.objects.io.s3 import S3ObjectStore
from rota.objects.io.s3_client import S3Settings
from rota.runners.journal.folding import fold
from rota.runners.journal.io.journal import Journal, measure
from rota.runners.journal.keys import JournalKeys
from tests.integration.objects.faulty_proxy import error, serving
from tests.integration.objects.minimal_s3 import MinimalS3

PREFIX = "projects/p/agentFiles/sandbox-journal/e/"
NEIGHBOURS = {"projects/p/agentFiles/sandbox-journal/e2/00000000.json": b"{}", "projects/p/film.mp4": b"film"}


class Server(MinimalS3):
    """Refuses conditional requests, and lists three keys per page. It lists `listed`, if set, instead of the truth."""

    listed = None

    async def answer(self, request):
        if "If-None-Match" in request.headers:
            return error("NotImplemented", 501)
        if "list-type" not in request.query:
            return await super().answer(request)
        after = request.query.get("continuation-token", "")
        listed = self.objects if self.listed is None else self.listed
        rest = sorted(item for item in listed.items() if item[0] > after)
        page = "".join(f"<Contents><Key>{escape(k)}</Key><Size>{len(v)}</Size></Contents>" for k, v in rest[:3])
        token = f"<NextContinuationToken>{escape(rest[2][0])}</NextContinuationToken>" if rest[3:] else ""
        return web.Response(text=f"<ListBucketResult>{page}{token}</ListBucketResult>")


@pytest.fixture
def s3():
    """Has a journal without a marker, in the format of the protocol but with another engine's habits."""
    server = Server()
    server.objects |= NEIGHBOURS
    for n, (path, content) in enumerate([("a/x", b"0"), ("./ab", b""), ("a/", None), ("y", b"3"), ("y", b"44")]):
        entry = {"sequence": n, "path": path, "recordedAt": "2026-01-02T03:04:05.1234567+00:00", "author": {"id": 1}}
        if content is None:
            entry |= {"kind": "delete", "sha256": "", "bytes": 0, "blobKey": ""}
        else:
            digest, blob = hashlib.sha256(content).hexdigest().upper(), f"{PREFIX}{n:08d}.bin"
            entry |= {"kind": "write", "sha256": digest, "bytes": len(content), "blobKey": blob}
            server.objects[blob] = content
        server.objects[f"{PREFIX}{n:08d}.json"] = json.dumps(entry, indent=2).encode()
    return server


@pytest.fixture
async def journal(s3):
    async with serving(s3.serve) as address:
        store = S3ObjectStore(S3Settings(endpoint=address, bucket="media", credentials=Credentials("k", "s")))
        yield lambda: Journal(store, JournalKeys("p", "e"))
        await store.close()


async def opened(journal):
    await journal.open()
    return fold(journal.entries)


@pytest.mark.parametrize("listed", [None, {}], ids=["listed", "not listed yet"])
async def test_a_journal_is_restored_continued_and_deleted(s3, journal, listed):
    s3.listed, before, writer = listed, dict(s3.objects), journal()
    s3.objects[f"{PREFIX}00000005.bin"] = b"an interrupted write"
    folded = await opened(writer)
    assert folded.deleted == ("a",)
    assert [(entry.path, entry.sha256) for entry in folded.files] == [
        ("ab", measure(b"").sha256),
        ("y", measure(b"44").sha256),
    ]
    await writer.record_write("z", measure(b"5"), b"5")
    assert s3.objects.items() >= (before | {f"{PREFIX}00000005.bin": b"5"}).items()
    last = journal()
    assert [entry.path for entry in (await opened(last)).files] == ["ab", "y", "z"]
    await last.store_blob(b"another interrupted write")
    await last.close(keep=False)
    assert s3.objects == NEIGHBOURS


async def test_a_deleted_journal_that_is_still_listed_starts_empty(s3, journal):
    s3.listed, first = dict(s3.objects), journal()
    await first.open()
    await first.close(keep=False)
    assert (await opened(journal())).files == ()


async def test_stray_keys_are_harmless(s3, journal):
    s3.objects |= {PREFIX + name: b"?" for name in ("notes.txt", "7.json", "00000009.json.bak", "old/00000009.json")}
    assert len((await opened(journal())).files) == 2


@pytest.mark.parametrize("lost", [[0], [2], [3, 4], [0, 1, 2, 3, 4]], ids=str)
async def test_later_objects_reveal_missing_entries(s3, journal, lost):
    for n in lost:
        del s3.objects[f"{PREFIX}{n:08d}.json"]
    with pytest.raises(rota.JournalCorrupt, match=f"{lost[0]:08d}.json' is missing"):
        await journal().open()
