"""`Store`, the queue in PostgreSQL.

Most methods run the one statement of the same name under `sql/`; the queue's rules are in those statements. Start with
`claim.sql`. Operations that take several statements are in `completions`.

`tests/reference` implements the same methods in memory, and `tests/conformance` checks that the two agree.
"""

from rota.queue.io.store.claims import Claims
from rota.queue.io.store.completions import Completions
from rota.queue.io.store.enqueueing import Enqueueing
from rota.queue.io.store.fleet import Fleet
from rota.queue.io.store.history import History
from rota.queue.io.store.jobs import Jobs
from rota.queue.io.store.keys import Keys
from rota.queue.io.store.leases import Leases
from rota.queue.io.store.wake_ups import WakeUps


class Store(Claims, Leases, Completions, WakeUps, Enqueueing, Jobs, Keys, History, Fleet):
    """Low-level access to the queue's tables in one schema of one database.

    Every method raises `DatabaseAway` if the database is unavailable (the same call may succeed later), and
    `SchemaError` if the schema is missing. The argument `now` is for tests: by default the database's clock is used.
    Where a method takes `conn`, it runs on that connection and in its transaction, instead of on a pooled connection.

    Args:
        database: The database to use.
        holder: If given, only this holder's leases can be renewed or completed. An epoch alone does not always identify
            a lease: after a restore, or a failover to a lagging standby, the same epoch can be issued a second time.
        served: The queues whose jobs the claims and polls see.
    """
