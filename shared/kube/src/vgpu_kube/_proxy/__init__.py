"""Which proxy a client uses for the API server."""
