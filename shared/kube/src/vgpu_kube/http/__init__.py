"""The rules of HTTP requests to the API server, without a client: proxies, trust, responses and retries."""
