"""Alembic's environment for the shop, which shares its database with the ledger.

    pip install alembic
    alembic init migrations
    cp alembic_env.py migrations/env.py
    alembic revision --autogenerate -m "Add customers"

Without ``include_name``, autogenerate would propose dropping every ledger table.
"""

from alembic import context
from shop import Base, engine

from redrive.contrib.alembic import ignore_redrive_tables

with engine.connect() as connection:
    context.configure(
        connection=connection,
        target_metadata=Base.metadata,
        include_name=ignore_redrive_tables(connection, Base.metadata),
    )
    with context.begin_transaction():
        context.run_migrations()
