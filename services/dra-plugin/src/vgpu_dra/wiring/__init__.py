"""Parts of `app`: constructs dra-plugin's objects, connects them and starts them."""
