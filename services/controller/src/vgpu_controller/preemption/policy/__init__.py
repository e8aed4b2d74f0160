"""The decisions of preemption, without I/O."""
