"""Handlers that are interrupted at their steps, or that log between them. Each place has a file in the payload."""

import os
import time
from pathlib import Path


def is_first_visit(folder, name):
    path = Path(folder) / name
    is_first = not path.exists()
    path.touch()
    return is_first


def interrupt(ctx, how):
    if how == "dies":
        os._exit(1)
    while not ctx.should_stop:
        time.sleep(0.01)


def four_steps(ctx, payload):
    how, folder, always = payload

    def work(name):
        if is_first_visit(folder, name) or name == always:
            interrupt(ctx, how)

    for name in "abcd":
        with ctx.connection() as conn:
            ctx.step_sync(name, work, name, conn=conn if how == "dies" else None)


def new_names(ctx):
    ctx.step_sync(f"step-{ctx.job.lease.epoch}", int)
    os._exit(1)


def logs(ctx):
    try:
        for number in range(5):
            ctx.log.info(f"before {number}")
            ctx.step_sync(f"step-{number}", ctx.log.info, f"in {number}")
            ctx.sleep_sync(f"sleep-{number}", 0.05)
    finally:
        ctx.log.info("end")


def writes_and_sleeps(ctx, dies):
    with ctx.connection() as conn, conn.transaction():
        ctx.step_sync("book", conn.execute, "INSERT INTO ledger VALUES (1)")
        if dies and ctx.job.lease.epoch == 1:
            os._exit(1)
        if not dies:
            ctx.sleep_sync("nap", 0.05)
