"""Keeps the passages of each document current."""

from typing import Any

from sqlalchemy import delete, select
from sqlalchemy.ext.asyncio import AsyncSession

import rota
from search.database import Document, Passage, session
from search.embedding import embed

blueprint = rota.Blueprint()


def only_the_latest(org: str, name: str) -> dict[str, Any]:
    """An edit stops the job that indexes the document's previous text."""
    return {"tenant": org, "dedupe": rota.replace_key(f"index:{org}/{name}", cancel_running=True)}


def from_index_page(arguments: dict[str, Any]) -> dict[str, Any]:
    """Converts the arguments of `index_page(org, page)`, whose jobs may still be queued."""
    return {"org": arguments["org"], "name": arguments["page"]}


@blueprint.task(priority=10, options=only_the_latest, aliases=["index_page"], upgrade=from_index_page)
async def index_document(org: str, name: str, db: AsyncSession = rota.Depends(session)) -> int:
    """Replaces a document's passages, and returns their number. A paragraph that cannot be embedded is left out."""
    ctx = rota.current()

    async def read_paragraphs() -> list[str]:
        document = await db.get_one(Document, (org, name))
        return [paragraph for paragraph in document.text.split("\n\n") if paragraph.strip()]

    paragraphs = await ctx.step("read", read_paragraphs)
    ctx.progress(0, f"Embedding {len(paragraphs)} paragraphs")
    children = [await ctx.spawn(f"embed-{position}", embed.new(text)) for position, text in enumerate(paragraphs)]
    vectors = await ctx.join("vectors", children, check=False)

    passages = [
        Passage(org=org, document=name, position=position, text=text, vector=vector)
        for position, (text, vector) in enumerate(zip(paragraphs, vectors, strict=True))
        if not isinstance(vector, Exception)
    ]
    await db.execute(delete(Passage).filter_by(org=org, document=name))
    db.add_all(passages)
    ctx.progress(1, f"Stored {len(passages)} of {len(paragraphs)} paragraphs")
    return len(passages)


@blueprint.task(options=lambda org: {"tenant": org})
async def reindex(org: str, db: AsyncSession = rota.Depends(session)) -> None:
    """Indexes all documents of an organization again, as after a change of the model. Edits go first."""
    names = await db.scalars(select(Document.name).filter_by(org=org))
    jobs = [index_document.using(priority=0).new(org, name) for name in names]
    await rota.current().app.enqueue_many(jobs, conn=db)
