"""The version of a job that a retry or a correction applies to. Each run and each end gives the job another one."""

from rota.console.stale_forms import check_seen, fingerprint
from rota.queue.job import JobRow


def version_of(job: JobRow) -> str:
    """Returns the value for a form's field `seen`."""
    return fingerprint(_facts(job))


def check_version(seen: str | None, job: JobRow) -> None:
    """Raises a `Problem` if the job has run, ended or been retried since its form was shown."""
    check_seen(seen, _facts(job), subject="This job")


def _facts(job: JobRow) -> object:
    return job.state, job.lease_epoch, job.finished_at
