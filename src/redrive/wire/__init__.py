"""The JSON form of operations' requests and results, which the REST API and its client share."""
