"""The nightly report."""

from datetime import datetime, timedelta

from sqlalchemy import func, select

import rota
from newsletter import mail
from newsletter.database import Subscriber, sessions

blueprint = rota.Blueprint()


@blueprint.cron("0 3 * * *")
@blueprint.task
def send_report(due_at: datetime) -> None:
    """Reports on the 24 hours before the scheduled time, so that a late or repeated run gives the same numbers."""
    in_period = (Subscriber.created_at >= due_at - timedelta(days=1)) & (Subscriber.created_at < due_at)
    with sessions() as session:
        count = session.scalar(select(func.count()).where(in_period))
    mail.send(mail.STAFF, f"New subscribers: {count}")
