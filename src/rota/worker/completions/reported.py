"""How the adapter of another task framework ends a try, after that framework has handled and logged the outcome."""

from rota.queue.outcomes import Cancelled, Fail, Retry


class Reported(Exception):
    """Raised by an adapter. Its cause, if it has one, is stored as the error of the try, and is not logged again.

    A `Retry` with a payload is a *redelivery*: the framework has counted the retry, and has issued the job anew. The
    job gets one more try, even if it runs at most once.

    Attributes:
        outcome: What happens to the job.
        text: JSON text. For a `Retry` it is the new payload, and otherwise the job's result.
    """

    def __init__(self, outcome: Retry | Fail | Cancelled, text: str) -> None:
        super().__init__(outcome)
        self.outcome = outcome
        self.text = text
