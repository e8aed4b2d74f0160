"""Which usage belongs to which claim, and when to write it. Pure."""
