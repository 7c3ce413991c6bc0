"""The service's tables, and the providers of a job's SQLAlchemy session."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import asyncpg
from sqlalchemy import ARRAY, REAL
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

import rota

type Sessions = async_sessionmaker[AsyncSession]


class Base(DeclarativeBase):
    """The base class of the service's models."""


class Document(Base):
    """A text of an organization."""

    __tablename__ = "search_documents"

    org: Mapped[str] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(primary_key=True)
    text: Mapped[str]


class Passage(Base):
    """A paragraph of a document, with its vector."""

    __tablename__ = "search_passages"

    org: Mapped[str] = mapped_column(primary_key=True)
    document: Mapped[str] = mapped_column(primary_key=True)
    position: Mapped[int] = mapped_column(primary_key=True)
    text: Mapped[str]
    vector: Mapped[list[float]] = mapped_column(ARRAY(REAL))


@asynccontextmanager
async def open_sessions(dsn: Callable[[], str]) -> AsyncIterator[Sessions]:
    """Opens a connection pool for the duration of the block."""
    engine = create_async_engine("postgresql+asyncpg://", async_creator=lambda: asyncpg.connect(dsn()))
    try:
        yield async_sessionmaker(engine)
    finally:
        await engine.dispose()


@rota.resource
async def pool() -> AsyncIterator[Sessions]:
    """One connection pool for each worker process, in the database of the app whose job opens a connection."""
    async with open_sessions(lambda: rota.current().app.target.dsn) as sessions:
        yield sessions


async def session(sessions: Sessions = rota.Depends(pool)) -> AsyncIterator[AsyncSession]:
    """One transaction for each run of a job. It rolls back if the task raises, and a failed commit fails the try."""
    async with sessions.begin() as db:
        yield db
