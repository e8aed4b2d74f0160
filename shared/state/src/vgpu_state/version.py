"""The version of the Python packages, the images, the manifests and the chart."""

__version__ = "0.1.0"
