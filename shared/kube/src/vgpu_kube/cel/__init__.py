"""CEL selectors of device classes and requests. Pure."""
