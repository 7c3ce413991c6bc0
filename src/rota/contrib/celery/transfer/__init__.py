"""`rota transfer`, which moves queued tasks from one broker to another. Start reading at `main`."""
