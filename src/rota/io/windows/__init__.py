"""The Windows implementation of `rota.io.native`, and job objects."""
