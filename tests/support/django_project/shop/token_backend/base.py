from pathlib import Path

from django.db.backends.postgresql import base

TOKEN = Path(__file__).parents[2] / "token"


class DatabaseWrapper(base.DatabaseWrapper):
    def get_connection_params(self):
        token = TOKEN.read_text()
        if token.endswith("unavailable"):
            raise RuntimeError(f"could not renew {token}")
        return {**super().get_connection_params(), "password": token}
