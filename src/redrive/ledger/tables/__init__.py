"""Row access, with one module for each table or group of tables."""
