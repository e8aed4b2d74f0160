"""Plans the MPS control daemons of extended resources, and checks that they run. `vgpu_mps` runs them."""
