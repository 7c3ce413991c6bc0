"""Locates ffmpeg, detects the available sandbox and runs commands in it. Start with `run`."""
