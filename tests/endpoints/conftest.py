"""A multi-tenant application on each database, with a real receiver."""

from contextlib import closing

import pytest
from tests.endpoints.rig import ReusedDatabase, saas_rig


@pytest.fixture(scope="session")
def reused_database(postgres):
    from tests.contract.postgres_sessions import reused_sessions

    name = postgres.create_database()
    with reused_sessions(postgres.url(name)), closing(ReusedDatabase(postgres.url(name))) as database:
        yield database
    postgres.drop_database(name)


@pytest.fixture(params=["sqlite", "postgres"])
def saas(request, tmp_path, monkeypatch):
    is_postgres = request.param == "postgres"
    url = request.getfixturevalue("reused_database").reset() if is_postgres else f"sqlite:///{tmp_path}/saas.db"
    with saas_rig(url, monkeypatch) as rig:
        yield rig
