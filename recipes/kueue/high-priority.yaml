# Each of these jobs preempts the job of low-priority.yaml that uses the same quota.
apiVersion: batch/v1
kind: Job
metadata:
  name: high-whole
  labels:
    kueue.x-k8s.io/queue-name: gpus
    kueue.x-k8s.io/priority-class: high
spec:
  parallelism: 1
  completions: 1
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
  name: high-shares
  labels:
    kueue.x-k8s.io/queue-name: gpus
    kueue.x-k8s.io/priority-class: high
spec:
  parallelism: 1
  completions: 1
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
