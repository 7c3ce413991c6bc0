"""What makes a process unsafe to fork. Each case runs in a fork of one clean interpreter."""

import json
import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="no other system is safe")

PROGRAM = """
import asyncio, ctypes, importlib, json, logging, os, socket, sqlite3, subprocess, sys, tempfile, threading, time
import gzip, mmap, random, secrets, uuid
import numpy as np
from rota.io.process.forks.fork_safety import why_unsafe
from rota.io.process.forks.import_watch import watch

listener = socket.create_server(("127.0.0.1", 0))
address, libc = listener.getsockname(), ctypes.CDLL(None)

def module(source):
    with open("own.py", "w") as file:
        file.write("import datetime, pathlib, random, time\\n" + source)
    importlib.invalidate_caches()
    importlib.import_module("own")

sys.dont_write_bytecode = True
tempfile.tempdir = os.getcwd()
for source in sys.argv[1:]:
    if os.fork() == 0:
        watch()
        exec(source)
        print(json.dumps(why_unsafe()), flush=True)
        os._exit(0)
    assert os.wait()[1] == 0
"""
CASES = {
    "import django.db.models, sqlalchemy, pydantic, requests, rich.console, multiprocessing": None,
    "import sentry_sdk; sentry_sdk.init('http://a@%s:%d/1' % address, auto_enabling_integrations=False)": None,
    "from opentelemetry.sdk.trace.export import *; kept = BatchSpanProcessor(SpanExporter())": None,
    "from rota.io.health.server import *; from unittest.mock import Mock; HealthServer(Mock(), listener)": None,
    "kept = logging.FileHandler('log'), open('log')": None,
    "kept = socket.socket(type=socket.SOCK_DGRAM); kept.connect(address)": None,
    "kept = socket.create_connection(address); os.dup2(kept.fileno(), 2)": None,
    "kept = socket.create_connection(address)": "opened a connection to 127.0.0.1:",
    "kept = sqlite3.connect('data'); kept.execute('CREATE TABLE t (a)')": "data for reading and writing",
    "kept = asyncio.new_event_loop()": "created an event loop",
    "kept = subprocess.Popen('cat', stdin=subprocess.PIPE, stdout=subprocess.PIPE)": "opened a pipe",
    "threading.Thread(target=time.sleep, args=(60,), name='poller').start()": "started the thread 'poller'",
    "libc.pthread_create(ctypes.byref(ctypes.c_ulong()), None, libc.pause, None)": "started the native thread",
    "from gevent import monkey; monkey.patch_all()": "gevent",
    "class Report: folder = tempfile.mkdtemp()": "made a temporary path (<string>:1)",
    "kept = (lambda folder: lambda: folder)(tempfile.TemporaryDirectory())": "temporary path",
    "kept = tempfile.NamedTemporaryFile().name": "temporary path",
    "kept = tempfile.mktemp()": "temporary path",
    "kept = subprocess.check_output(['mktemp', '-u'])": "called mktemp",
    "os.makedirs(f'run-{time.monotonic()}', exist_ok=True)": "/run-",
    "open('first-free-slot', 'x').close()": "/first-free-slot",
    "os.makedirs('media/out', exist_ok=True); tempfile.gettempdir(); logging.warning('imported')": None,
    "from os import getpid as number; kept = {'node': number() % 1024}": "read the process ID",
    "import psutil; kept = psutil.Process()": "read the process ID",
    "kept = uuid.uuid4().hex[:8]": "random value",
    "kept = uuid.uuid1(1, 1)": "random value",
    "kept = secrets.token_hex(16)": "random value",
    "from django.utils.crypto import get_random_string; kept = get_random_string(8)": "random value",
    "kept = random.random(); random.seed(1)": "random value",
    "kept = random.Random().random()": "unseeded",
    "kept = np.random.rand()": "unseeded",
    "kept = np.random.default_rng().random()": "random value",
    "random.seed(time.time())": "may differ",
    "np.random.seed(int(time.time()))": "may differ",
    "np.random.seed()": "may differ",
    "kept = mmap.mmap(-1, 100)": "shared memory",
    "import multiprocessing; kept = multiprocessing.Value('i')": "importing the program",
    "kept = socket.socketpair()": "pair of sockets",
    "from django.core.management.utils import get_random_secret_key as new; kept = new()": None,
    "kept = os.pipe()": "both ends of a pipe",
    "kept = gzip.open('events.gz', 'at')": "compressed file",
    "module('class Run: out = pathlib.Path(str(time.time()))')": "from the time, in own.Run",
    "module('RUN = [datetime.datetime.now().strftime(\"%Y%m%d-%H%M%S\")]')": "from the time",
    "module('SIZE = 10 ** 5000; STARTED = time.time(), datetime.datetime.now().isoformat()')": None,
    "kept = uuid.uuid5(uuid.NAMESPACE_DNS, 'shop'), lambda: (tempfile.mkdtemp(), os.getpid())": None,
}


@pytest.mark.ci
def test_only_what_a_fork_would_lose_or_share_is_unsafe(tmp_path):
    output = subprocess.check_output([sys.executable, "-c", PROGRAM, *CASES], cwd=tmp_path, timeout=120)
    reasons = dict(zip(CASES, map(json.loads, output.splitlines()), strict=True))
    assert {case: reason for case, reason in reasons.items() if (CASES[case] or "None") not in str(reason)} == {}


GENERATORS = """
import json, os, sys
from rota.io.process.forks import fork_safety, forking, import_watch

import_watch.watch()
import seeds
assert (reason := fork_safety.why_unsafe()) is None, reason
for _ in range(2):
    if forking.fork() == 0:
        break
    os.wait()
print(json.dumps(seeds.draw()))
"""
SEEDS = """
import random
import numpy as np

def make(seed):
    parent, plain = np.random.default_rng(seed), random.Random(seed)
    early, sequence, legacy = parent.spawn(2), np.random.SeedSequence(seed), np.random.RandomState(seed and 42)
    return lambda: [
        one.random()
        for one in (random, np.random, plain, legacy, parent, *early, *parent.spawn(1), np.random.default_rng(sequence))
    ]

if seed := {seed}:
    random.seed(seed)
    random.random()
    np.random.seed(2024)
draw = make(seed)
"""


@pytest.mark.parametrize("seed", [None, 2**127 + 1])
def test_a_fork_has_the_random_generators_of_a_fresh_interpreter(tmp_path, seed):
    (tmp_path / "seeds.py").write_text(SEEDS.format(seed=seed))
    output = subprocess.check_output([sys.executable, "-c", GENERATORS], cwd=tmp_path, timeout=120)
    first, second, fresh = map(json.loads, output.splitlines())
    assert first == second == fresh if seed else len({*first, *second, *fresh}) == 3 * len(fresh)
