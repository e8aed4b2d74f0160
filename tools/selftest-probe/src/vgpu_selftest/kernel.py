"""The self-test's kernel, `spin(unsigned *result, unsigned rounds)`. The driver compiles its PTX for any GPU from Maxwell on."""

NAME = "spin"
# Each round depends on the previous one, so the duration is proportional to `rounds`. All threads store the same value.
PTX = """\
.version 6.0
.target sm_50
.address_size 64

.visible .entry spin(.param .u64 result, .param .u32 rounds)
{
    .reg .pred %done;
    .reg .b32 %value, %left;
    .reg .b64 %address;

    ld.param.u64 %address, [result];
    ld.param.u32 %left, [rounds];
    mov.u32 %value, 1;
LOOP:
    setp.eq.u32 %done, %left, 0;
    @%done bra STORE;
    mad.lo.u32 %value, %value, 1664525, 1013904223;
    sub.u32 %left, %left, 1;
    bra LOOP;
STORE:
    cvta.to.global.u64 %address, %address;
    st.global.u32 [%address], %value;
    ret;
}
"""


def expected_result(rounds: int) -> int:
    value = 1
    for _ in range(rounds):
        value = (value * 1664525 + 1013904223) % (1 << 32)
    return value
