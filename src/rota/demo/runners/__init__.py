"""`rota demo runners`: a gateway and two runners cut videos, despite failures. Start with `run`."""
