"""The handlers of test_tries.py, which child processes import."""


class Declined(Exception):
    def __init__(self, *, code):
        super().__init__("declined")
        self.code = code


def declines(ctx, joins: bool):
    def debit():
        raise Declined(code=conn.fetchval("INSERT INTO data DEFAULT VALUES RETURNING id"))

    with ctx.connection() as conn:
        conn.execute("BEGIN" if joins else "SELECT")
        try:
            ctx.step_sync("debit", debit, conn=conn, raises=Declined)
        except Declined as error:
            code = error.code
        conn.execute("COMMIT" if joins else "SELECT")
    ctx.sleep_sync("pause", 0.05)
    return code
