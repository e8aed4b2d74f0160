"""The values that the services share, and the files in which they are stored."""

# Of the Python packages, the images, the manifests and the chart. Run `make version` after changing it.
__version__ = "0.13.0"
