"""Tools for working on Rota. They are not part of the installed package."""
