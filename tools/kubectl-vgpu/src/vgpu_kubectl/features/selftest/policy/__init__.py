"""What the self-test creates, and what its observations mean. No I/O."""
