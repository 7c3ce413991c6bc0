"""For tests that lease a job with their own SQL."""

from rota.io.postgres.fragments import expand

AS_WORKER = expand("(SELECT :state_program) <> ''")
"""A condition for the UPDATE, without which the trigger `check_claim` leaves the job queued."""
