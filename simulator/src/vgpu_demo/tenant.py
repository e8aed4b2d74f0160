"""What a user sees inside a container: nvidia-smi, and a CUDA program that keeps running while the demo goes on."""

from dataclasses import dataclass

from vgpu_demo.story import Running, Story

_NVIDIA_SMI = ("nvidia-smi", "--query-gpu=name,memory.used,memory.total", "--format=csv")
# The paths are relative, so that they are the container's own without a mount namespace too. The shell keeps the output open, and
# reports an exit there, so that no reader waits for ever.
_START = "cd tmp && mkfifo in out && exec 1<>out 2>&1 && { (../bin/cuda-shell; echo exited with $?; read line) <>in & }"
_ALLOCATED, _REJECTED = "ok", "CUDA_ERROR_OUT_OF_MEMORY"


@dataclass(frozen=True, slots=True, kw_only=True)
class Tenant:
    """Runs programs in one container, and checks and prints their results."""

    story: Story
    container: Running

    async def show_nvidia_smi(self, *, total_gib: int) -> None:
        program, *arguments = _NVIDIA_SMI
        lines = (await self._run(f"/usr/bin/{program}", *arguments)).splitlines()
        totals = [line.rpartition(", ")[2] for line in lines[1:]]
        self.story.report.check("memory in nvidia-smi", expected=[f"{total_gib << 10} MiB"], seen=totals)
        for line in (f"$ {' '.join(_NVIDIA_SMI)}", *lines):
            self.story.report.fact(line)

    async def start_cuda_program(self) -> None:
        await self._run("/bin/sh", "-c", _START)

    async def allocate(self, gib: int, *, step: str) -> None:
        """The CUDA program allocates this much more, which must succeed."""
        await self._request(gib, step=step, expected=_ALLOCATED)

    async def exceed_limit(self, gib: int, *, step: str) -> None:
        """The CUDA program requests this much more, which must be rejected."""
        await self._request(gib, step=step, expected=_REJECTED)

    async def free(self) -> None:
        self.story.report.check("MiB that the CUDA program keeps", expected="0", seen=await self._ask("free"))

    async def _request(self, gib: int, *, step: str, expected: str) -> None:
        answer = await self._ask(f"allocate {gib << 10}")
        self.story.report.check(step, expected=expected, seen=answer)
        self.story.report.fact(f"{step}: {answer}")

    async def _ask(self, command: str) -> str:
        return (await self._run("/bin/sh", "-c", f'echo {command} >tmp/in; read answer <tmp/out; echo "$answer"')).strip()

    async def _run(self, *command: str) -> str:
        result = await self.story.stage.runtime.exec(self.container.id, *command)
        self.story.report.check(f"exit code of {command[0]} ({result.stderr.strip()})", expected=0, seen=result.exit_code)
        return result.stdout
