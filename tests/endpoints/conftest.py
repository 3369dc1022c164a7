"""A multi-tenant application on each database, with a real receiver."""

import pytest
from tests.endpoints.rig import saas_rig


@pytest.fixture(params=["sqlite", "postgres"])
def saas(request, tmp_path, monkeypatch):
    url = request.getfixturevalue("database") if request.param == "postgres" else f"sqlite:///{tmp_path}/saas.db"
    with saas_rig(url, monkeypatch) as rig:
        yield rig
