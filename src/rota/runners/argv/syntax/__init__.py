"""Parsers for ffmpeg syntax: command lines (`commandline`), filter graphs (`graph`) and quoting (`tokens`)."""
