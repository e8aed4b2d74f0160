# A reproduction for Kubernetes' tracker. It needs no DRA driver. test_counted_twice.py runs it.
#
# Title: DRA: kube-scheduler 1.37 counts consumable capacity twice during PreBind, and does not requeue the pod that it rejects
#
# What happens
#
#   With DRAConsumableCapacity, a pod that fits is rejected with "cannot allocate all claims" if the scheduler is binding another
#   pod to the same device. No event requeues it, so it stays Pending until podMaxInUnschedulablePodsDuration has passed.
#
# Cause
#
#   claimTracker.GatherAllocatedState adds the allocations in flight to the stored ones. bindClaim stores an allocation, but it
#   stays in flight until PreBind returns. In between, its consumedCapacity counts twice. The binding condition below only makes
#   that moment long: a pod with two claims has it between the writes of the first and the second.
#
# Versions
#
#   Reproduced on 1.37.2. The source of 1.37.3 has the same code. That of 1.38.0-rc.0 skips the shares that are stored already
#   (isCachedShare in dra_manager.go). Please backport that to 1.37.
#
# Steps
#
#   1. Apply this file on a cluster with a node, and wait until the claim of pod "a" is allocated.
#   2. Create a copy of that pod named "b". Expected: its claim is allocated, because 4 + 4 <= 10. Actual: it is unschedulable.
#   3. Add the condition Ready to status.devices of the first claim. Pod "a" is bound, and "b" stays unschedulable.
#   4. Annotate the ResourceSlice. The claim of "b" is allocated at once.
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: counted-twice}
spec: {selectors: [{cel: {expression: device.driver == 'example.com'}}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: counted-twice}
spec:
  driver: example.com
  allNodes: true
  pool: {name: counted-twice, generation: 1, resourceSliceCount: 1}
  devices:
    - name: device
      allowMultipleAllocations: true
      capacity: {units: {value: "10"}}
      bindingConditions: [Ready]
      bindingFailureConditions: [Failed]
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: four}
spec: {spec: {devices: {requests: [{name: device, exactly: {deviceClassName: counted-twice, capacity: {requests: {units: "4"}}}}]}}}
---
apiVersion: v1
kind: Pod
metadata: {name: a}
spec:
  containers: [{name: main, image: none, resources: {claims: [{name: device}]}}]
  resourceClaims: [{name: device, resourceClaimTemplateName: four}]
