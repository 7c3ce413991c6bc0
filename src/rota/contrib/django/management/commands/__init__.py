"""`rota_worker`, and versions of `flush` and `sqlflush` that include Rota's tables."""
