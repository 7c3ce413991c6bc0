"""The program of Rota 0.5.0. Adapt it to changes of the interface, but never its stored data."""

import asyncio
import sys
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

from pydantic import AfterValidator, BaseModel, Field

import rota

app = rota.App()


class Fee(BaseModel):
    cents: Annotated[int, AfterValidator(lambda euros: euros * 100)]
    remark: str | None = None


class LateFee(Fee):
    days: int


class Member(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    fee: Fee


class Reply(BaseModel):
    tokens: int


@dataclass
class Photo:
    path: str

    def __post_init__(self):
        self.path = f"photos/{self.path}"


def given(fee: Fee) -> dict:
    return fee.model_dump(exclude_unset=True)


@app.task(queue="club")
def bill(fees: list[Fee], photo: Photo, columns: dict[str, str], due: datetime) -> list:
    return [[given(fee) for fee in fees], photo.path, list(columns), str(due.tzinfo)]


@app.task(queue="club")
def tariff() -> Fee:
    return Fee(cents=6)


@app.task(queue="club")
async def enrol(member: Member) -> list:
    ctx = rota.current()
    first_id = await ctx.step("id", str, member.id)
    reply = await ctx.step("ask", lambda: Reply.model_construct(tokens=None), type=Reply)
    fees = [member.fee, await ctx.step("fee", lambda: Fee(cents=4), type=Fee), await ctx.wait("extra", type=Fee)]
    fees += await ctx.join("tariffs", [await ctx.spawn("tariff", tariff.new())], type=Fee)
    await ctx.wait("admitted")
    fees.append(await ctx.receive("gift", "gifts", type=Fee))
    return [str(member.id) == first_id, reply.tokens, [given(fee) for fee in fees]]


async def add_work() -> None:
    """Adds a workflow for a worker of the queue club, and a merged job that stays in the queue bills."""
    job = await enrol.aenqueue({"fee": {"cents": 3}})
    await app.signal(job, "extra", {"cents": 5})
    await app.send(job, "gifts", Fee(cents=7))
    due = datetime(2027, 3, 1, tzinfo=ZoneInfo("Europe/Berlin"))
    for fee in (Fee(cents=1), LateFee(cents=2, days=9)):
        merged = bill.using(queue="bills", dedupe=rota.merge_key("bill"))
        await merged.aenqueue([fee], Photo("a.png"), {"surname": "B", "id": "A"}, due)


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
