"""A program that runs many `rota` commands, because each start of Python under Wine takes seconds.

Each line of its input has the arguments of one command, and each line of its output the status, stdout and stderr, as
JSON. The streams of a command have the system's code page, as a pipe has when UTF-8 mode is off.
"""

import io
import json
import locale
import sys
import traceback

from rota.cli.main import main


def run(args: list[str]) -> list[object]:
    encoding = locale.getencoding()
    sys.argv[1:] = args
    sys.stdin, sys.stdout, sys.stderr = streams = [io.TextIOWrapper(io.BytesIO(), encoding) for _ in range(3)]
    try:
        status = main()
    except SystemExit as end:
        status = end.code
    except Exception:
        status = traceback.format_exc()
    return [status, *(stream.detach().getvalue().decode(encoding) for stream in streams[1:])]


if __name__ == "__main__":
    for line in sys.__stdin__:
        print(json.dumps(run(json.loads(line))), file=sys.__stdout__, flush=True)
