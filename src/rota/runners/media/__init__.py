"""Running ffmpeg in a sandbox, for the runner and for the client that verifies its output.

Start with `sandbox`, then `io.run`.
"""
