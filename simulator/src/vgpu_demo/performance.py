"""The steps of the demo in their order, on a node with 8 H100 and the container runtime and services that the caller has."""

import shutil
from pathlib import Path

from vgpu_demo import users
from vgpu_demo.first_pod import REQUEST, write_first_pod
from vgpu_demo.picture import node_picture
from vgpu_demo.report import Report
from vgpu_demo.resize import extended, resize
from vgpu_demo.runtimes import Stage
from vgpu_demo.scene import DemoPod, read_scene
from vgpu_demo.story import DRIVER, Story
from vgpu_demo.supervisor import Supervisor
from vgpu_demo.tenant import Tenant
from vgpu_simulator.kubelet.kubelet import Kubelet
from vgpu_simulator.kubelet.values import Claim
from vgpu_simulator.node.daemons import Stack
from vgpu_simulator.node.manifests import Manifest, Share

_SCENE = Path(__file__).parent / "claims"
_H100_BYTES = 81079 << 20  # without the driver's reserve
_NEXT_STEPS = """
Next: try it on a test cluster without GPUs, with docs/use/simulated-gpus.md,
or check this machine's NVIDIA GPU, with docs/operate/hardware-check.md."""


async def perform(report: Report, *, stage: Stage, stack: Stack, supervisor: Supervisor, claims: Path) -> str:
    """Runs all steps. Returns the line that the demo ends with.

    `claims` is the directory from which dra-plugin reads claims. `supervisor` starts the services.
    """
    shutil.copytree(_SCENE, claims, dirs_exist_ok=True, copy_function=shutil.copyfile)
    late, *others = read_scene(_SCENE)
    first = write_first_pod(claims, gpu=5, gpu_bytes=_H100_BYTES)
    pods = (*reversed(others), first)  # the drills use the first container, which must have one request
    report.document |= {"runtime": stage.version, "isolation": stage.isolation}
    report.show("The node's services and the library that enforces limits are real. Kubernetes and the GPUs are simulated.")
    report.chapter("1. A pod requests 4 GiB of a GPU with one line")
    report.fact(REQUEST)
    report.show(f"  It becomes {first.name} (A), and shares GPU 5. Each bar is a GPU's memory:")
    report.show(node_picture((first, *others), gpus=8, memory_bytes=_H100_BYTES, name="NVIDIA H100 80GB HBM3"))
    async with Kubelet(stack.node.kubelet_dir) as kubelet, supervisor:
        for daemon in stack.daemons:
            await daemon.ready()
        await kubelet.registered(DRIVER)
        story = Story(report=report, stage=stage, stack=stack, supervisor=supervisor, kubelet=kubelet)
        await story.connected()
        await story.prepare(pods)
        await story.create(pods)
        await story.inspect()
        await _show_product(Tenant(story=story, container=story.running[-1]), claims, late=late)
        await _run_drills(story, claims)
        await story.clean_up(pods)
    if not report.is_verbose:
        report.show(
            "\nChecks of crashes, restarts and cleanup passed too. `make demo VERBOSE=1` or `vgpu-demo --verbose` prints them."
        )
    report.show(_NEXT_STEPS)
    return f"demo ok: {len(story.running)} containers, runtime {stage.version}"


async def _show_product(tenant: Tenant, claims: Path, *, late: DemoPod) -> None:
    story, report = tenant.story, tenant.story.report
    report.chapter("2. Inside the container, the GPU has 4 GiB")
    await tenant.show_nvidia_smi(total_gib=4)
    report.chapter("3. A CUDA program cannot exceed that")
    await tenant.start_cuda_program()
    await tenant.allocate(3, step="allocate 3 GiB")
    await tenant.exceed_limit(2, step="allocate 2 GiB more")
    report.chapter("4. The share grows to 8 GiB while the program runs, as with `kubectl vgpu resize`")
    async with extended(story, tenant.container, claims, memory_gib=4, cores=1):
        await tenant.allocate(2, step="allocate 2 GiB more")
        await tenant.show_nvidia_smi(total_gib=8)
        report.chapter("5. nri-plugin, the service that gives new containers their limits, is killed")
        story.stop_nri()
        await tenant.allocate(1, step="the program keeps running, and allocates 1 GiB more")
        await tenant.exceed_limit(4, step="its limit still holds against 4 GiB more")
        await story.arrive_without_nri(late)
        await _show_usage(tenant)
        report.drill("the program frees its memory, and the share shrinks to 4 GiB")
        await tenant.free()
    await tenant.exceed_limit(5, step="allocate 5 GiB")


async def _show_usage(tenant: Tenant) -> None:
    story, namespace = tenant.story, tenant.container.pod.namespace
    story.report.chapter("6. `vgpuctl top`, the node's own `kubectl vgpu top`, shows who uses each GPU")
    header, *lines = (await story.look(measured=tenant.container)).splitlines()
    in_use = [line for line in lines if f"{namespace}/" in line]
    story.report.check_that("top shows the pod", f"{namespace}/{tenant.container.pod.name}" in "".join(in_use), seen=lines)
    for line in (header, *in_use, *(line for line in lines if line.startswith(users.USED))):
        story.report.fact(line)


async def _run_drills(story: Story, claims: Path) -> None:
    spare = Manifest(name="spare", shares=(Share(request="gpu", device="vgpu-2"),))
    spare.write(claims)
    await resize(story, claims)
    await story.kill_services(Claim(namespace=spare.namespace, name=spare.name, uid=spare.uid))
    await story.restart_in_place()
    await story.refuse_fraud()
