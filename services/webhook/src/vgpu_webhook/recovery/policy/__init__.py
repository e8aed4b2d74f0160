"""The decisions of the recovery, without I/O."""
