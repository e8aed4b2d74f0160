"""OCI runtime specs, and the CDI and NRI edits to them."""
