"""The messages between a worker and its child processes. `rota.worker.io.children` sends them."""
