"""The stored form of archived rows and of the outbox."""
