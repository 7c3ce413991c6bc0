"""Stands in for the client of a mail service."""

STAFF = "staff@example.com"


def send(to: str, text: str) -> None:
    """Prints the message."""
    print(f"To {to}: {text}", flush=True)
