"""Webhook endpoints that an application's customers manage themselves."""
