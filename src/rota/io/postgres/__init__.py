"""Access to PostgreSQL: connections (start with `database`), LISTEN, migrations, and the embedded server."""
