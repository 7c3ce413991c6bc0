"""The demos behind `rota demo`, and the media code that they share.

Each subpackage is one demo. Start with the `run` module in any of them.
"""
