"""A database as a hosting provider offers it: its owner is no superuser, and cannot bypass row-level security."""

import secrets
import subprocess
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import psycopg

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.services.postgres import PostgresServer

READ_PUBLIC = (
    "GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}; GRANT SELECT ON ALL SEQUENCES IN SCHEMA public TO {role}"
)
_RELATIONS = """
SELECT oid::regclass::text, relkind FROM pg_class
WHERE relkind IN ('r', 'S') AND relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema')"""


class ManagedDatabase:
    """Tests name roles briefly, as in ``owner``. Their real names are unique, because tests share the server."""

    def __init__(self, server: PostgresServer, suffix: str) -> None:
        self.server, self._suffix = server, suffix
        self.name = server.create_database()
        self.administer(f"ALTER DATABASE {self.name} OWNER TO {self.role('owner')}")
        if server.value("SELECT current_setting('server_version_num')::int") < 150_000:
            self.administer(f"ALTER SCHEMA public OWNER TO {self.role('owner')}")

    def role(self, name: str) -> str:
        return f"{name}_{self._suffix}"

    def url(self, role: str = "owner") -> str:
        return self.server.url(self.name).replace("postgres@", f"{self.role(role)}@")

    def add_role(self, name: str, grants: str = "", options: str = "LOGIN") -> str:
        """Create a role, have the owner run ``grants`` with ``{role}`` replaced, and return the role's real name."""
        self.administer(f"CREATE ROLE {self.role(name)} {options}")
        if grants:
            self.run(grants.format(role=self.role(name)))
        return self.role(name)

    def run(self, sql: str, role: str = "owner") -> list[tuple[Any, ...]]:
        with psycopg.connect(self.url(role), autocommit=True) as conn:
            cursor = conn.execute(sql)
            return cursor.fetchall() if cursor.description else []

    def administer(self, sql: str) -> None:
        """Run statements as the provider."""
        with self.server.connect(self.name) as conn:
            conn.execute(sql)

    def client(self, program: str, *arguments: object, role: str = "owner") -> subprocess.CompletedProcess[str]:
        """Run one of PostgreSQL's programs on this database."""
        command = [self.server.bin / program, f"--dbname={self.url(role)}", *map(str, arguments)]
        return subprocess.run(command, capture_output=True, text=True, timeout=120)

    def can_dump(self, role: str, *options: str) -> bool:
        return self.client("pg_dump", *options, role=role).returncode == 0

    def contents(self) -> dict[str, list[str]]:
        """Return the rows of every table in the catalog, and the state of every sequence."""
        queries = {"r": "SELECT t::text FROM {} t", "S": "SELECT (last_value, is_called)::text FROM {}"}
        with self.server.connect(self.name) as conn:
            return {
                name: sorted(row for (row,) in conn.execute(queries[kind].format(name)))
                for name, kind in conn.execute(_RELATIONS).fetchall()
            }

    @contextmanager
    def sibling(self) -> Iterator[ManagedDatabase]:
        """Yield an empty database with the same roles."""
        database = ManagedDatabase(self.server, self._suffix)
        try:
            yield database
        finally:
            self.server.drop_database(database.name)


@contextmanager
def managed_database(server: PostgresServer) -> Iterator[ManagedDatabase]:
    """Yield an empty database, and finally drop it with its roles."""
    suffix = secrets.token_hex(4)
    with server.connect() as conn:
        conn.execute(f"CREATE ROLE owner_{suffix} LOGIN")
    database = ManagedDatabase(server, suffix)
    try:
        yield database
    finally:
        server.drop_database(database.name)
        with server.connect() as conn:
            roles = conn.execute("SELECT rolname FROM pg_roles WHERE rolname LIKE %s", [f"%{suffix}%"]).fetchall()
            conn.execute(
                psycopg.sql.SQL("DROP ROLE {}").format(
                    psycopg.sql.SQL(", ").join(psycopg.sql.Identifier(*role) for role in roles)
                )
            )
