"""Local imitations of hosting platforms, written from their documentation. Nothing connects to the platforms.

Every host has a private PostgreSQL, whose owner is no superuser and must log in with a password over TLS.
"""

import shutil
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.certificates import Authority
from tests.support.managed_database import ManagedDatabase, managed_database
from tests.support.services.brokers import RedisServer
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.services.process import chown_to_service_user

PASSWORD = "hunter2"


@dataclass(frozen=True, kw_only=True)
class HostProfile:
    """The ways in which a platform differs from a developer's machine. `imitate` fills in the placeholders."""

    variables: Mapping[str, str]
    ledger: str = "env:DATABASE_URL"
    provisioning: str = ""
    """SQL that the provider runs as a superuser."""
    api_roles: tuple[str, ...] = ()
    """Roles that the provider exposes to the internet, and grants every new object in the schema ``public``."""
    pooler_user: str | None = None
    """The owner's name at a transaction pooler, if connections go through one."""
    has_redis: bool = False
    is_read_only: bool = False


HOSTS = {
    # https://supabase.com/docs/guides/database/postgres/roles-superuser
    # https://supabase.com/docs/guides/database/postgres/roles
    # https://supabase.com/docs/guides/database/connecting-to-postgres (PgBouncer stands in for Supavisor)
    # https://github.com/supabase/supabase/issues/20842 (the backslash in the search path)
    "supabase": HostProfile(
        variables={"DATABASE_URL": "postgres://{address}?sslmode=require&supa=base-pooler.x"},
        provisioning=r"""
            ALTER ROLE {owner} CREATEDB CREATEROLE BYPASSRLS;
            ALTER ROLE {owner} SET search_path = "\$user", public, extensions;
            ALTER DATABASE {database} SET statement_timeout = '2min';
            CREATE SCHEMA extensions AUTHORIZATION {owner};
            CREATE SCHEMA auth;
            CREATE TABLE auth.users (id uuid PRIMARY KEY);
            CREATE PUBLICATION supabase_realtime""",
        api_roles=("anon", "authenticated"),
        pooler_user="postgres.project",
    ),
    # https://devcenter.heroku.com/articles/connecting-heroku-postgres (TLS is required, but is not in the URL)
    # https://devcenter.heroku.com/articles/heroku-postgresql-credentials
    # https://devcenter.heroku.com/articles/connecting-heroku-redis (the certificate cannot be verified)
    "heroku": HostProfile(
        variables={
            "DATABASE_URL": "postgres://{address}",
            "BROKER_URL": "{redis_url}?ssl_cert_reqs=none",
            "REDRIVE_MECHANISM": "env:BROKER_URL",
        },
        provisioning="GRANT pg_monitor, pg_signal_backend TO {owner}; REVOKE ALL ON SCHEMA public FROM PUBLIC",
        has_redis=True,
    ),
    # https://kubernetes.io/docs/tasks/configure-pod-container/security-context/ (readOnlyRootFilesystem)
    # https://kubernetes.io/docs/concepts/configuration/secret/ (secrets as files)
    "container": HostProfile(
        variables={
            "DATABASE_URL": "postgresql://{address}?sslmode=verify-full&sslrootcert={authority}",
            "HOME": "/nonexistent",
        },
        ledger="file:{url_file}",
        is_read_only=True,
    ),
}

# Mounting needs privileges, and root ignores file modes, so an audit hook refuses the writes of every Python process.
_READ_ONLY = """
import errno, os, sys

def refuse_writes(event, arguments):
    is_write = event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR | os.O_CREAT)
    if (is_write or event in ("os.mkdir", "os.rename", "sqlite3.connect")) and not isinstance(arguments[0], int):
        if not os.fsdecode(arguments[0]).startswith((os.environ["TMPDIR"], os.devnull, ":memory:")):
            raise OSError(errno.EROFS, os.strerror(errno.EROFS), arguments[0])

sys.addaudithook(refuse_writes)
"""
_GRANT_PUBLIC = "; ".join(
    f"ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON {kind} TO {{role}}"
    for kind in ("TABLES", "SEQUENCES", "FUNCTIONS")
)


@dataclass(frozen=True)
class ImitatedHost:
    """A running imitation. ``environ`` has the variables of the application's processes."""

    environ: Mapping[str, str]
    database: ManagedDatabase
    redis: RedisServer | None

    def tables_open_to(self, role: str) -> list[str]:
        """Return the tables and views that a role can read or change."""
        query = """
            SELECT relname FROM pg_class
            WHERE relkind IN ('r', 'v') AND relowner = %(owner)s::regrole
              AND has_schema_privilege(%(role)s, relnamespace, 'USAGE')
              AND has_table_privilege(%(role)s, oid, 'SELECT, INSERT, UPDATE, DELETE')"""
        roles = {"owner": self.database.role("owner"), "role": self.database.role(role)}
        with self.database.server.connect(self.database.name) as connection:
            return [name for (name,) in connection.execute(query, roles)]


@contextmanager
def imitate(profile: HostProfile, folder: Path) -> Iterator[ImitatedHost]:
    """Start a profile's servers on loopback, and keep its files in ``folder``."""
    with ExitStack() as stack:
        server = stack.enter_context(PostgresServer.start(durable=False, shared_buffers="32MB"))
        database = stack.enter_context(managed_database(server))
        owner = database.role("owner")
        database.administer(profile.provisioning.format(owner=owner, database=database.name))
        for role in profile.api_roles:
            database.add_role(role, _GRANT_PUBLIC, "NOLOGIN NOINHERIT")
        authority = Authority(folder, "provider")
        tls = _require_tls(database, authority)
        user, port = owner, server.port
        if profile.pooler_user:
            settings = {"client_tls_sslmode": "require", "server_tls_sslmode": "require"}
            settings |= {"client_tls_cert_file": str(tls[0]), "client_tls_key_file": str(tls[1])}
            pooler = PgBouncer.start(server, settings=settings, login=f"user={owner} password={PASSWORD}")
            user, port = profile.pooler_user, stack.enter_context(pooler).port
        redis = stack.enter_context(RedisServer(tls)) if profile.has_redis else None
        placeholders = {
            "address": f"{user}:{PASSWORD}@127.0.0.1:{port}/{database.name}",
            "authority": authority.file,
            "redis_url": redis and f"rediss://127.0.0.1:{redis.tls_port}",
            "url_file": folder / "url",
        }
        variables = {**profile.variables, "REDRIVE_LEDGER": profile.ledger}
        environ = {name: value.format(**placeholders) for name, value in variables.items()}
        (folder / "url").write_text(environ["DATABASE_URL"] + "\n")
        if profile.is_read_only:
            (folder / "sitecustomize.py").write_text(_READ_ONLY)
            (folder / "tmp").mkdir()
            environ |= {"PYTHONPATH": str(folder), "TMPDIR": str(folder / "tmp")}
        yield ImitatedHost(environ, database, redis)


def _require_tls(database: ManagedDatabase, authority: Authority) -> tuple[Path, Path]:
    """Admit the owner only with a password over TLS. Return the server's certificate and key files."""
    server, pair = database.server, authority.issue("server", host="127.0.0.1")
    files = server.data / "server.crt", server.data / "server.key"
    for source, file in zip((pair.cert_file, pair.key_file), files, strict=True):
        shutil.copy(source, file)
        file.chmod(0o600)
        chown_to_service_user(file)
    database.administer(f"ALTER ROLE {database.role('owner')} PASSWORD '{PASSWORD}'")
    (server.data / "pg_hba.conf").write_text("host all postgres 127.0.0.1/32 trust\nhostssl all all 127.0.0.1/32 md5\n")
    server.set("ssl", "on")
    return files
