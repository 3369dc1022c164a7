"""Outgoing webhooks: publishing, destinations, signing, HTTP sending, SSRF protection and outcome classification."""
