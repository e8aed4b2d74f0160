"""`kubectl vgpu recommend`: shares that are too large, too tight or idle."""
