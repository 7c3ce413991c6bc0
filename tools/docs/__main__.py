"""Regenerates the reference pages and the chart's schema, and builds the manual in build/site."""

import argparse
import contextlib
import functools
import sys
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tools import chart_schema
from tools.docs import ROOT, reference, site


def main() -> int:
    parser = argparse.ArgumentParser(prog="./dev docs", description=__doc__)
    parser.add_argument("--serve", action="store_true", help="then serve the site on this machine, until Ctrl-C")
    parser.add_argument("--port", type=int, default=8000, help="the port for --serve (default: %(default)s)")
    options = parser.parse_args()

    for name, text in {**reference.pages(), chart_schema.NAME: chart_schema.file_text()}.items():
        path = ROOT / name
        if not path.exists() or path.read_text(encoding="utf-8") != text:
            path.write_text(text, encoding="utf-8")
            print(f"Updated {name}", flush=True)

    built = site.build(ROOT, ROOT / "build")
    if built is None:
        return 1
    if options.serve:
        return serve(built, options.port)
    print(f"The site is in {built.relative_to(ROOT)}. To read and search it, run: ./dev docs --serve")
    return 0


def serve(folder: Path, port: int) -> int:
    try:
        server = ThreadingHTTPServer(("127.0.0.1", port), functools.partial(SimpleHTTPRequestHandler, directory=folder))
    except (OSError, OverflowError) as error:
        print(f"Cannot listen on port {port}: {error}. Choose another with --port.", file=sys.stderr)
        return 1
    with server, contextlib.suppress(KeyboardInterrupt):
        print(f"Serving the manual at http://127.0.0.1:{server.server_port}/", flush=True)
        server.serve_forever()
    return 0


if __name__ == "__main__":
    sys.exit(main())
