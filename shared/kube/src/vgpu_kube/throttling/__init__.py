"""What a client does when the API server asks it to retry later."""
