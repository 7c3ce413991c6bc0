"""The mail that follows a sign-up."""

import rota
from newsletter import mail
from newsletter.database import Account, sessions

blueprint = rota.Blueprint()


@blueprint.task(max_tries=5)
def send_welcome(account_id: int) -> None:
    """Greets a new account. The job commits with the account, so it cannot start before the row exists."""
    with sessions() as session:
        account = session.get_one(Account, account_id)
    mail.send(account.email, "Welcome!")
