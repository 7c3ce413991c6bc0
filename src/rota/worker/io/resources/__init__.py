"""Provides the parameters that a task declares with `rota.Depends`."""
