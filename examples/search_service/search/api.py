"""The service's HTTP API: `uvicorn search.api:api`."""

import heapq
import math
from collections.abc import AsyncIterable, AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated, Any
from uuid import UUID

from fastapi import Body, Depends, FastAPI, HTTPException, Query, Request
from fastapi.sse import EventSourceResponse
from pydantic import BaseModel
from sqlalchemy import select
from sqlalchemy.dialects.postgresql import insert

import rota
from search.background import app
from search.database import Base, Document, Passage, open_sessions
from search.documents import index_document
from search.embedding import embed

HITS_MAX = 5
QUERY_PRIORITY = 20
"""A person waits for a query, so it goes before the paragraphs of documents."""
QUERY_TIMEOUT_S = 30


class Hit(BaseModel):
    """A passage, and its cosine similarity to the query."""

    document: str
    text: str
    score: float


@asynccontextmanager
async def lifespan(_api: FastAPI) -> AsyncIterator[dict[str, Any]]:
    """Checks that Rota's tables exist, and creates the service's own. A real project would use migrations."""
    async with app, open_sessions(lambda: app.target.dsn) as sessions:
        async with sessions.begin() as db:
            await (await db.connection()).run_sync(Base.metadata.create_all)
        yield {"sessions": sessions}


api = FastAPI(lifespan=lifespan)


@api.put("/{org}/documents/{name}", status_code=202)
async def put_document(
    org: str, name: str, text: Annotated[str, Body(embed=True)], request: Request
) -> rota.Enqueued[int]:
    """Stores a document and enqueues its indexing in one transaction. The task declares its own tenant and key."""
    add = insert(Document).values(org=org, name=name, text=text)
    async with request.state.sessions.begin() as db:
        await db.execute(add.on_conflict_do_update(index_elements=["org", "name"], set_={"text": text}))
        return await index_document.using(conn=db).aenqueue(org, name)


async def own_job(org: str, job_id: UUID) -> rota.JobStatus:
    """The ID comes from the client, so it must not reveal the jobs of another organization."""
    try:
        status = await app.status(job_id)
    except rota.JobNotFound:
        raise HTTPException(404) from None
    if status.tenant != org:
        raise HTTPException(404)
    return status


@api.get("/{org}/jobs/{job_id}")
async def job_status(job: Annotated[rota.JobStatus, Depends(own_job)]) -> rota.JobStatus:
    """Reports on a job without waiting for it."""
    return job


@api.get("/{org}/jobs/{job_id}/events", response_class=EventSourceResponse)
async def job_events(job: Annotated[rota.JobStatus, Depends(own_job)]) -> AsyncIterable[rota.JobStatus]:
    """Sends an event for each change of a job's state or progress, until the job ends."""
    async for status in app.watch(job.id):
        yield status


@api.get("/{org}/search")
async def search(org: str, q: Annotated[str, Query(max_length=1000)], request: Request) -> list[Hit]:
    """Returns the passages that are closest in meaning. A worker embeds the query, so the API needs no model."""
    job = await embed.using(tenant=org, priority=QUERY_PRIORITY, max_tries=1).aenqueue(q)
    try:
        query = await app.result(job, timeout_s=QUERY_TIMEOUT_S)
    except rota.JobFailed:
        raise HTTPException(422, "The query could not be embedded") from None
    except rota.ResultTimeout:
        await app.cancel(job)
        raise HTTPException(503, "No worker has embedded the query") from None
    # A large collection needs an index, such as pgvector's.
    async with request.state.sessions() as db:
        passages = await db.scalars(select(Passage).filter_by(org=org))
        hits = [
            Hit(document=each.document, text=each.text, score=math.sumprod(query, each.vector)) for each in passages
        ]
    return heapq.nlargest(HITS_MAX, hits, key=lambda hit: hit.score)
