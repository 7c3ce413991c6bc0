"""The service's tables, and the sessions that routes and tasks use."""

from datetime import datetime

import psycopg
from sqlalchemy import DateTime, ForeignKey, create_engine, func
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

import rota

sessions = sessionmaker(expire_on_commit=False)


def use_database_of(app: rota.App) -> None:
    """Points the sessions at Rota's database, so that one transaction can store rows and enqueue jobs."""
    # The worker limits how many jobs run. With a smaller pool, some of them would time out waiting for the others.
    engine = create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(app.target.dsn), max_overflow=-1)
    sessions.configure(bind=engine)


class Base(DeclarativeBase):
    """The base class of the service's models."""


class Account(Base):
    """A customer of the service."""

    __tablename__ = "newsletter_accounts"

    id: Mapped[int] = mapped_column(primary_key=True)
    email: Mapped[str] = mapped_column(unique=True)
    paid: Mapped[bool] = mapped_column(default=False)


class Upload(Base):
    """A CSV file. A job's arguments should be small, so the import gets only its ID."""

    __tablename__ = "newsletter_uploads"

    id: Mapped[int] = mapped_column(primary_key=True)
    account_id: Mapped[int] = mapped_column(ForeignKey(Account.id))
    content: Mapped[bytes]


class Subscriber(Base):
    """An address that receives the campaigns of an account."""

    __tablename__ = "newsletter_subscribers"

    account_id: Mapped[int] = mapped_column(ForeignKey(Account.id), primary_key=True)
    email: Mapped[str] = mapped_column(primary_key=True)
    created_at: Mapped[datetime] = mapped_column(DateTime(timezone=True), server_default=func.now())
