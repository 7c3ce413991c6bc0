"""Protocols for what a handler can ask of exec servers (`commands`) and of runners (`sessions`)."""
