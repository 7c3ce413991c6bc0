"""Runs one program on two queues: `light` has the quick jobs, and `heavy` the ones that need much memory.

    rota worker examples/queues.py --queue light
    rota worker examples/queues.py --queue heavy

Put the workers on different machines, and an export that exhausts its machine's memory cannot hold up the emails.
Without `--queue`, one worker takes everything. Run this file to enqueue an export and wait for it.
"""

import csv
import io

import rota

app = rota.App()


@app.task(queue="heavy", limit=1, isolation="process")
def export_orders(recipient: str, rows: int) -> int:
    """Builds a file in a child process, and leaves the email to a worker of the queue `light`."""
    file = io.StringIO()
    csv.writer(file).writerows((number, f"order {number}") for number in range(rows))
    size = len(file.getvalue())
    rota.current().enqueue(send_email.new(recipient, f"Your export has {size:,} bytes"))
    return size


@app.task(queue="light")
async def send_email(to: str, subject: str) -> None:
    """Replace the body with a call to your mail service."""
    rota.current().log.info("email sent", to=to, subject=subject)


@app.every(hours=1, first_after_s=0)
@app.task(queue="light")
async def check_database_size() -> int:
    """A scheduled task has a queue too. It runs once an hour, however many workers serve that queue."""
    async with rota.current().connection() as conn:
        size: int = await conn.fetchval("SELECT pg_database_size(current_database())")
    return size


if __name__ == "__main__":
    job = export_orders.enqueue("orders@example.com", rows=10_000)
    print("Waiting for a worker of the queue heavy", flush=True)
    print(f"The export has {app.sync.result(job):,} bytes")
