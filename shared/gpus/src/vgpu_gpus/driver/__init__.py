"""The user-space part of the NVIDIA driver: where a node has it, and what a container gets of it."""
