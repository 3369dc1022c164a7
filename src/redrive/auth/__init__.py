"""Authentication for the console and the API."""
