"""Requests to the API server, through the user's kubectl or with a pod's service account."""
