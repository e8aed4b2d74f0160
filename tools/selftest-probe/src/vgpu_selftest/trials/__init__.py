"""The measurements that each need a new CUDA process. They only report; `kubectl vgpu selftest` evaluates them."""
