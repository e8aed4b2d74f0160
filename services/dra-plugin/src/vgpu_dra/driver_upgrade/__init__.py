"""Keeps dra-plugin running until its tenants have left for a driver upgrade of the GPU Operator.

1. The operator cordons the node and pauses the label nvidia.com/gpu.deploy.client, so our pods receive SIGTERM. It stops the
   container toolkit too, which restarts containerd. nri-plugin does not reconnect, and kubelet reports FailedKillPod for
   terminating pods, whose grace period starts again.
2. If the driver's configuration has changed, dra-plugin evicts its tenants. A resized pod keeps its size until it leaves.
3. dra-plugin unprepares their claims and exits, and nri-plugin and registry with it.
4. The operator replaces the driver and restores the label. Our pods return once the toolkit is back.

Updating or deleting our pods evicts nothing, because the label is not paused then.
"""
