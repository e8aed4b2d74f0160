"""When the memory of a released share is lent again, also after a reboot."""

from dataclasses import replace

import pytest

from vgpu_testkit.dra.overruns import GPU
from vgpu_testkit.used_machine.lending import claim

NEXT_BOOT = "99999999-2222-4333-8444-555555555555"


async def test_released_share_is_lent_after_five_minutes(scene, llm, media):
    scene.delete(media)
    limits = []

    for pause_s in (0, 299, 1):
        scene.tree.now_s += pause_s
        await scene.poll()
        limits.append(scene.limit(llm))

    assert limits == [5315, 5315, 6144]


@pytest.mark.parametrize(
    ("name", "memory", "overlap_s", "limit_mib"),
    [("media", "1Gi", 298, 5315), ("media", "1Gi", 300, 4291), ("other", "1Gi", 1, 4291), ("media", "1025Mi", 1, 4290)],
    ids=["rolling update", "an old neighbor", "another namespace", "another size"],
)
async def test_released_share_is_lent_at_once_only_if_its_successor_has_arrived(
    scene, llm, media, name, memory, overlap_s, limit_mib
):
    await scene.run(name, memory)
    scene.tree.now_s += overlap_s

    scene.delete(media)
    await scene.poll()

    assert scene.limit(llm) == limit_mib


async def test_successor_replaces_only_one_share(scene, llm, media):
    replicas = [media, await scene.run("media", "1Gi")]
    scene.tree.now_s += 300
    await scene.run("media", "1Gi")

    for replica in replicas:
        scene.delete(replica)
    await scene.poll()

    assert scene.limit(llm) == 4291


async def test_share_of_the_self_test_is_lent_again_at_once(scene, llm, media):
    probe = await scene.run("vgpu-selftest-x7k00", "2Gi")
    assert scene.limit(llm) == 3267

    scene.delete(probe)
    await scene.poll()

    assert scene.limit(llm) == 5315


@pytest.mark.parametrize("were_released", [False, True], ids=["power failure", "graceful shutdown"])
async def test_first_borrower_after_a_reboot_leaves_the_other_shares(scene, llm, photos, media, were_released):
    for tenant in (llm, photos, media):
        (scene.delete if were_released else scene.end)(tenant)
    await scene.poll()
    scene.tree.now_s = 60
    await scene.restart(boot_id=NEXT_BOOT)
    await scene.poll()

    def again(tenant, *sizes):
        manifest = claim(tenant.pod.name, *sizes)
        return scene.prepare(manifest if were_released else same_claim(manifest, tenant))

    record = again(llm, "512Mi", "6Gi")
    assert await scene.rejection(record) is None
    first = await scene.run_container(record)
    scene.use(first, scene.limit(first))

    rejections = [await scene.rejection(again(photos, "512Mi", "6Gi")), await scene.rejection(again(media, "1Gi"))]
    assert (scene.limit(first), rejections, scene.stopped) == (5315, [None, None], [])


def same_claim(manifest, tenant):
    (share,) = manifest.shares
    return replace(manifest, uid=tenant.record.claim.uid, shares=(replace(share, share_id=tenant.record.vgpus[0].share_id),))


@pytest.mark.parametrize("content", [b"", b"[]", b'{"schema": 2, "gpus": {}}', b'{"schema": 1, "gpus": {"x": -1}}'])
async def test_damaged_reservations_are_replaced(scene, llm, content):
    file = scene.tree.root / "manager/reserved-memory.json"
    file.write_bytes(content)

    await scene.restart()
    await scene.poll()

    assert file.read_text() == f'{{"gpus": {{"{GPU}": 536870912}}, "schema": 1}}'
