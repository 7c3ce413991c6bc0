"""The shop's HTTP API: `uvicorn shop.api:api`."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from uuid import UUID

from fastapi import FastAPI, HTTPException, Request
from pydantic import BaseModel, PositiveInt
from sqlalchemy.exc import IntegrityError

import rota
from shop.database import Base, Order, open_sessions
from shop.tasks import Invoice, create_invoice, jobs


class NewOrder(BaseModel):
    """The body of `POST /orders`."""

    reference: str
    email: str
    quantity: PositiveInt


class InvoiceStatus(BaseModel):
    """The state of an invoice's job, and the invoice once the job is done."""

    state: rota.State
    invoice: Invoice | None


@asynccontextmanager
async def lifespan(_api: FastAPI) -> AsyncIterator[dict[str, Any]]:
    """Checks that Rota's tables exist, and creates the shop's own. A real project would use migrations."""
    async with jobs, open_sessions(jobs.target.dsn) as sessions:
        async with sessions.begin() as session:
            await (await session.connection()).run_sync(Base.metadata.create_all)
        yield {"sessions": sessions}


api = FastAPI(lifespan=lifespan)


@api.post("/orders", status_code=202)
async def place_order(order: NewOrder, request: Request) -> dict[str, str]:
    """Stores an order and enqueues its invoice in one transaction: either both exist or neither does."""
    try:
        async with request.state.sessions.begin() as session:
            job = await create_invoice.using(conn=session).aenqueue(order.reference)
            session.add(Order(**order.model_dump()))
    except IntegrityError:
        raise HTTPException(409, "An order with this reference exists") from None
    return {"invoice": f"/invoices/{job.id}"}


@api.get("/invoices/{job_id}")
async def invoice_status(job_id: UUID) -> InvoiceStatus:
    """Reports on an invoice without waiting for it."""
    try:
        status = await jobs.status(job_id)
    except rota.JobNotFound:
        raise HTTPException(404) from None
    # The ID comes from the client, so it must not reveal the results of other tasks.
    if status.task != create_invoice.name:
        raise HTTPException(404)
    return InvoiceStatus(state=status.state, invoice=status.result)
