"""`rota`, and versions of `dumpdata`, `loaddata`, `flush` and `sqlflush` that include Rota's tables."""
