"""The settings of dra-plugin that can differ by node pool, and change while it runs."""
