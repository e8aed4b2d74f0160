"""The interpreter options with which the tests run a service."""

# The optimization level is that of the images. pip compiles nothing for it, so the first process caches its byte code.
SERVICE_OPTIONS = {"PYTHONOPTIMIZE": "2", "PYTHONDONTWRITEBYTECODE": ""}
