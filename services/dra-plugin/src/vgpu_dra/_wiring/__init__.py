"""Parts of `app`: constructs the objects of one side of dra-plugin, and connects them."""
