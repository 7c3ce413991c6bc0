"""The import of subscribers from a CSV file."""

from sqlalchemy.dialects.postgresql import insert

import rota
from newsletter.csv_files import InvalidFile, read_addresses
from newsletter.database import Account, Subscriber, Upload, sessions

FREE_ADDRESSES_MAX = 100
BATCH_SIZE = 500

blueprint = rota.Blueprint()


@blueprint.task
def import_subscribers(upload_id: int) -> int:
    """Adds the addresses of a file, and returns their number. A retry skips those that are already stored."""
    with sessions() as session:
        upload = session.get_one(Upload, upload_id)
        account = session.get_one(Account, upload.account_id)
    try:
        addresses = read_addresses(upload.content)
    except InvalidFile as error:
        raise rota.Fail(str(error)) from error
    if len(addresses) > FREE_ADDRESSES_MAX and not account.paid:
        raise rota.Fail(f"Upgrade the account to import more than {FREE_ADDRESSES_MAX} addresses at a time.")

    for start in range(0, len(addresses), BATCH_SIZE):
        rows = [{"account_id": account.id, "email": email} for email in addresses[start : start + BATCH_SIZE]]
        with sessions.begin() as session:
            session.execute(insert(Subscriber).on_conflict_do_nothing(), rows)
        done = start + len(rows)
        rota.current().progress(done / len(addresses), f"{done} of {len(addresses)} addresses")
    return len(addresses)
