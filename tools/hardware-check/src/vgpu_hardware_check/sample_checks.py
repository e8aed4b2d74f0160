"""The check of NVML's samples of two busy processes, which have no enforcement library."""

import time

import pynvml

from vgpu_gpus.nvml.library import query_optional
from vgpu_gpus.nvml.samples import read_samples
from vgpu_hardware_check import busy_process
from vgpu_hardware_check.gpu_checks import DRIVER_REMEDY
from vgpu_hardware_check.machine import Machine
from vgpu_hardware_check.policy.samples import SAMPLES, Sample, validate_samples
from vgpu_hardware_check.probe_process import start_probe
from vgpu_kubectl.commands.selftest.policy.check import Check, failed
from vgpu_kubectl.commands.selftest.policy.verdicts import remedies
from vgpu_state.files.selftest_log import ProbeStep, decode_results
from vgpu_state.files.selftest_trials import TrialPlan

_ENOUGH_SAMPLES = 3
_POLL_S = 0.02
_SHORTEST_PERIOD_S = 1 / 6  # source: nvml.h, nvmlUtilization_t
_PATIENCE_S = 40  # less than the worker may stay silent


def check_samples(machine: Machine) -> Check:
    arguments, sampler = (busy_process.__name__,), _Sampler(machine)
    with start_probe(machine, arguments, TrialPlan()) as first, start_probe(machine, arguments, TrialPlan()) as second:
        for process in (first, second):
            for _ in process.follow():
                sampler.poll()
            if ProbeStep.END not in decode_results(process.log):
                return failed(SAMPLES, remedies.with_last_output(remedies.NO_RESULT, process.log), DRIVER_REMEDY)
        sampler.samples.clear()
        deadline_s = time.monotonic() + _PATIENCE_S
        while sampler.is_supported and len(sampler.samples) < _ENOUGH_SAMPLES and time.monotonic() < deadline_s:
            time.sleep(_POLL_S)
            sampler.poll()
    return validate_samples(sampler.samples)


class _Sampler:
    """Collects NVML's samples one by one. A query returns the mean of all new ones, so only quick polls can tell them apart."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._latest_us = 0
        self._polled_s = 0.0
        self.samples: list[Sample] = []
        self.is_supported = True

    def poll(self) -> None:
        began_s = time.monotonic()
        with self._machine.nvml.borrowed():
            new = query_optional(lambda: read_samples(pynvml.nvmlDeviceGetHandleByUUID(self._machine.gpu.uuid), self._latest_us))
        is_single = time.monotonic() - self._polled_s < _SHORTEST_PERIOD_S
        latest_us = max((entry.timeStamp for entry in new or ()), default=self._latest_us)
        if new and is_single and self._latest_us:
            tenants_named = sum(entry.pid not in self._machine.snapshot.users for entry in new)
            self.samples.append(Sample(period_us=latest_us - self._latest_us, processes=tenants_named))
        self._latest_us, self._polled_s, self.is_supported = latest_us, began_s, new is not None
