"""The class of an error that PostgreSQL raises for an enqueue."""


def test_an_unexplained_error_is_also_asyncpgs_and_survives_pickling(site):
    site.write("import asyncpg, pickle")
    site.sql("""
        CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE object_in_use; END';
        CREATE TRIGGER refuse BEFORE INSERT ON rota.open_jobs FOR EACH ROW EXECUTE FUNCTION refuse()
    """)
    printed = site.run("""
        try:
            app.sync.enqueue("work")
        except Exception as raised:
            error = pickle.loads(pickle.dumps(raised))
        print(isinstance(error, asyncpg.ObjectInUseError) and error.severity, isinstance(error, rota.DatabaseError))
    """)
    assert printed == "ERROR True"
