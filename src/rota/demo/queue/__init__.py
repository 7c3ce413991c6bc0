"""`rota demo`: two workers process media files, and one is killed. Start with `run`."""
