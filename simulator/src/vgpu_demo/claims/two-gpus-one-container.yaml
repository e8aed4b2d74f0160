# Shares of two GPUs in one container. The claim has one request with count 2, and the scheduler has allocated GPUs 3 and 6 for
# it.
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: two-gpus, namespace: research, uid: 7c1de5a0-0b6f-4f0e-9f49-52b3b7a4a102, resourceVersion: "48311"}
spec:
  devices:
    requests:
    - name: pair
      exactly: {deviceClassName: vgpu-manager, allocationMode: ExactCount, count: 2, capacity: {requests: {cores: "30", memory: 16Gi}}}
status:
  reservedFor:
  - {resource: pods, name: trainer-0, uid: 2f4b3d0e-95d0-4c7e-8ef1-4a6f3c0b9d02}
  allocation:
    devices:
      results:
      - {request: pair, driver: manager.nvidia.com, pool: node-a, device: vgpu-3, shareID: 9d3f6f0c-52a6-4d2e-8b6e-1c1c4f7b6a03, consumedCapacity: {cores: "30", memory: 16Gi}}
      - {request: pair, driver: manager.nvidia.com, pool: node-a, device: vgpu-6, shareID: 9d3f6f0c-52a6-4d2e-8b6e-1c1c4f7b6a06, consumedCapacity: {cores: "30", memory: 16Gi}}
    nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [node-a]}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: trainer-0, namespace: research, uid: 2f4b3d0e-95d0-4c7e-8ef1-4a6f3c0b9d02}
spec:
  nodeName: node-a
  resourceClaims: [{name: gpus, resourceClaimName: two-gpus}]
  containers:
  - {name: train, image: busybox, resources: {claims: [{name: gpus, request: pair}]}}
