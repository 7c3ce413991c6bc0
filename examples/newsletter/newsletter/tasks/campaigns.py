"""A campaign, which is sent only after the staff has approved it."""

from datetime import timedelta

from sqlalchemy import select

import rota
from newsletter import mail
from newsletter.database import Subscriber, sessions

PAGE_SIZE = 100

blueprint = rota.Blueprint()


@blueprint.task
def run_campaign(account_id: int, text: str) -> str:
    """Asks for approval, and then enqueues the mails. While it waits, the job holds no slot."""
    ctx = rota.current()
    ctx.step_sync("ask", mail.send, mail.STAFF, f"Please review /campaigns/{ctx.id}: {text}")
    if not ctx.wait_sync("approval", timeout_s=timedelta(days=3), type=bool):
        return "not approved"
    ctx.enqueue(enqueue_mails.new(account_id, text))
    return "approved"


@blueprint.task
def enqueue_mails(account_id: int, text: str, after: str = "") -> None:
    """Enqueues the mails for one page of subscribers. They commit with this job's success, so none is repeated."""
    ctx = rota.current()
    remaining = select(Subscriber.email).filter_by(account_id=account_id).where(Subscriber.email > after)
    with sessions() as session:
        addresses = session.scalars(remaining.order_by(Subscriber.email).limit(PAGE_SIZE)).all()
    for address in addresses:
        ctx.enqueue(send_mail.using(priority=-1).new(address, text))  # welcome mails go first
    if len(addresses) == PAGE_SIZE:
        ctx.enqueue(enqueue_mails.new(account_id, text, after=addresses[-1]))


@blueprint.task(max_tries=5)
def send_mail(to: str, text: str) -> None:
    """Sends one mail of a campaign."""
    mail.send(to, text)
