"""The HTTP API: `uvicorn newsletter.api:api`. Its routes are plain functions, so they use the blocking calls."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated
from uuid import UUID

from fastapi import Body, Depends, FastAPI, HTTPException, Request
from fastapi.responses import FileResponse
from pydantic import BaseModel
from sqlalchemy.exc import IntegrityError

import rota
from newsletter.background import app
from newsletter.database import Account, Base, Upload, sessions
from newsletter.tasks.accounts import send_welcome
from newsletter.tasks.campaigns import run_campaign
from newsletter.tasks.imports import import_subscribers

UPLOAD_BYTES_MAX = 20_000_000


class Import(BaseModel):
    """An import, as its account sees it."""

    name: str
    state: rota.State
    fraction: float
    error: str | None


@asynccontextmanager
async def lifespan(_api: FastAPI) -> AsyncIterator[None]:
    """Checks that Rota's tables exist, and creates the service's own. A real project would use migrations."""
    async with app:
        with sessions.begin() as session:
            Base.metadata.create_all(session.connection())
        yield


def load_account(account_id: int) -> Account:
    """Returns the account in the path. A real service would authenticate it here."""
    with sessions() as session:
        account = session.get(Account, account_id)
    if account is None:
        raise HTTPException(404, "There is no such account.")
    return account


async def read_upload(request: Request) -> bytes:
    """Returns the request's body, whatever its content type."""
    content = bytearray()
    async for chunk in request.stream():
        content += chunk
        if len(content) > UPLOAD_BYTES_MAX:
            raise HTTPException(413, f"A file can have at most {UPLOAD_BYTES_MAX} bytes.")
    return bytes(content)


CurrentAccount = Annotated[Account, Depends(load_account)]

api = FastAPI(lifespan=lifespan)


@api.post("/accounts", status_code=201)
def sign_up(email: Annotated[str, Body(embed=True)]) -> dict[str, int]:
    """Stores an account and enqueues its welcome mail in one transaction: either both exist or neither does."""
    try:
        with sessions.begin() as session:
            account = Account(email=email)
            session.add(account)
            session.flush()  # assigns the ID
            send_welcome.using(conn=session).enqueue(account.id)
    except IntegrityError:
        raise HTTPException(409, "An account with this address exists.") from None
    return {"id": account.id}


@api.get("/accounts/{account_id}/", dependencies=[Depends(load_account)])
def show_account() -> FileResponse:
    """Serves the page that uploads files and shows their progress."""
    return FileResponse(Path(__file__).with_name("account.html"))


@api.post("/accounts/{account_id}/imports", status_code=202)
def start_import(account: CurrentAccount, name: str, content: Annotated[bytes, Depends(read_upload)]) -> None:
    """Stores a CSV file and enqueues its import. The job's metadata says whose it is."""
    with sessions.begin() as session:
        upload = Upload(account_id=account.id, content=content)
        session.add(upload)
        session.flush()
        import_subscribers.using(conn=session, metadata={"account_id": account.id, "name": name}).enqueue(upload.id)


@api.get("/accounts/{account_id}/imports")
def list_imports(account: CurrentAccount) -> list[Import]:
    """Returns the account's latest imports, newest first. The jobs are the only record of them."""
    jobs = app.sync.jobs.list(task=import_subscribers, metadata={"account_id": account.id}, limit=20)
    return [
        Import(name=job.metadata["name"], state=job.state, fraction=job.progress.get("fraction", 0), error=job.error)
        for job in jobs
    ]


@api.post("/accounts/{account_id}/upgrade")
def upgrade(account: CurrentAccount) -> None:
    """Lifts the limit of a free account, and retries its failed imports."""
    with sessions.begin() as session:
        session.get_one(Account, account.id).paid = True
    app.sync.jobs.retry(task=import_subscribers, state="failed", metadata={"account_id": account.id})


@api.post("/accounts/{account_id}/campaigns", status_code=202)
def start_campaign(account: CurrentAccount, text: Annotated[str, Body(embed=True)]) -> dict[str, UUID]:
    """Submits a campaign for approval."""
    return {"id": run_campaign.enqueue(account.id, text).id}


@api.post("/campaigns/{job_id}")
def review_campaign(job_id: UUID, approved: Annotated[bool, Body(embed=True)]) -> None:
    """Approves or rejects a campaign. A real service would allow this only to its staff."""
    try:
        # The ID comes from the client, so it must not reach the jobs of other tasks.
        if app.sync.status(job_id).task != run_campaign.name:
            raise HTTPException(404, "There is no such campaign.")
        is_first = app.sync.signal(job_id, "approval", approved)
    except rota.JobNotFound:
        raise HTTPException(404, "There is no such campaign.") from None
    except rota.SignalRefused:
        is_first = False
    if not is_first:
        raise HTTPException(409, "The campaign has been reviewed, or the time for that is over.")
