"""Read-only views of the queue for operators.

`explain` and `blockers` answer `rota jobs why`, `health` and `fleet_health` answer `rota doctor`, `summary` builds
`rota top`, and `worker_stats` holds the numbers behind the metrics. The queries are in `io/`.
"""
