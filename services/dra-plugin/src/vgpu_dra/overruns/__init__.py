"""Finds containers that hold more GPU memory than their limits, reports them, and optionally stops them."""
