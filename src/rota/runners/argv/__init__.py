"""The argv gate: compiles an ffmpeg or ffprobe command line into a safe one, or rejects it. Start at `compiler`."""

from rota.runners.argv.compiler import Compiled, compile_argv
from rota.runners.argv.files import Entry, Listing, SessionFiles

__all__ = ["Compiled", "Entry", "Listing", "SessionFiles", "compile_argv"]
