# Two jobs that use up both quotas of queues.yaml.
apiVersion: batch/v1
kind: Job
metadata:
  name: low-whole
  labels:
    kueue.x-k8s.io/queue-name: gpus
    kueue.x-k8s.io/priority-class: low
spec:
  parallelism: 4
  completions: 4
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: docker.io/library/ubuntu:24.04
          command: [sleep, "3600"]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            claims:
              - name: gpu
      resourceClaims:
        - name: gpu
          resourceClaimTemplateName: whole-gpu
---
apiVersion: batch/v1
kind: Job
metadata:
  name: low-shares
  labels:
    kueue.x-k8s.io/queue-name: gpus
    kueue.x-k8s.io/priority-class: low
spec:
  parallelism: 8
  completions: 8
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: docker.io/library/ubuntu:24.04
          command: [sleep, "3600"]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            claims:
              - name: gpu
      resourceClaims:
        - name: gpu
          resourceClaimTemplateName: half-gpu
