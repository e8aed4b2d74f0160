"""Examines the installed driver, for `doctor`, `version` and `why`."""
