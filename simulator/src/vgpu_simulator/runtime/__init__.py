"""A stand-in container runtime that needs no root."""
