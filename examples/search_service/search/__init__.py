"""A service that searches documents by meaning."""
