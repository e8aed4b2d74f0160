name: Hardware report
description: Share the result of vgpu-demo --hardware on a real GPU, whether it passed or not.
title: "Hardware report: "
body:
  - type: markdown
    attributes:
      value: >-
        Run the check as docs/operate/hardware-check.md describes. Its report has no serial numbers, UUIDs, host names or user
        paths.
  - type: input
    id: gpu
    attributes:
      label: GPU and driver
      placeholder: Tesla T4, 580.82.07
    validations:
      required: true
  - type: dropdown
    id: machine
    attributes:
      label: Machine
      options:
        - Hosted notebook
        - Container
        - Virtual machine
        - Bare metal
        - Other
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Report
      description: Drag vgpu-hardware.json here.
    validations:
      required: true
  - type: textarea
    id: output
    attributes:
      label: Output
      description: The command and what it printed. Remove paths that you do not want to publish.
      render: text
  - type: textarea
    id: remarks
    attributes:
      label: Remarks
      description: For example, other jobs on the GPU, or where the library's file came from.
