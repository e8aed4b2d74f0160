"""What the commands share of their arguments, tables and advice."""
