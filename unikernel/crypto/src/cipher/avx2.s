# Applies eight blocks of ChaCha20's key stream (System V: rdi = the state of the first, rsi = 512 bytes).
#
# A row is the same word of all eight blocks, and row N is in register N. One register is needed as scratch,
# so rows 8 and 11 take turns in register 8. Rows 8 to 15 also have a place on the stack.

.macro add_xor_rotate sum, addend, mixed, bits
    vpaddd ymm\sum, ymm\sum, ymm\addend
    vpxor ymm\mixed, ymm\mixed, ymm\sum
    vpslld ymm11, ymm\mixed, \bits
    vpsrld ymm\mixed, ymm\mixed, 32 - \bits
    vpor ymm\mixed, ymm\mixed, ymm11
.endm

.macro quarter_round a, b, c, d
    add_xor_rotate \a, \b, \d, 16
    add_xor_rotate \c, \d, \b, 12
    add_xor_rotate \a, \b, \d, 8
    add_xor_rotate \c, \d, \b, 7
.endm

.macro save register, row
    vmovdqu [rsp + 32 * (\row - 8)], ymm\register
.endm

.macro restore register, row
    vmovdqu ymm\register, [rsp + 32 * (\row - 8)]
.endm

# Interleaves the words (dq) or the pairs of words (qdq) of two registers.
.macro interleave unit, low, high, a, b
    vpunpckl\unit ymm\low, ymm\a, ymm\b
    vpunpckh\unit ymm\high, ymm\a, ymm\b
.endm

# Interleaves their halves.
.macro interleave_halves low, high, a, b
    vperm2i128 ymm\low, ymm\a, ymm\b, 0x20
    vperm2i128 ymm\high, ymm\a, ymm\b, 0x31
.endm

# Finishes the eight rows in registers 0 to 7, and applies them at this offset of each block.
.macro apply offset
    .irp row, 0, 1, 2, 3, 4, 5, 6, 7
        vpbroadcastd ymm11, dword ptr [rdi + \offset + 4 * \row]
        vpaddd ymm\row, ymm\row, ymm11
    .endr
    # Three steps transpose them, so that register 8 + N has the words of block N.
    interleave dq, 8, 9, 0, 1
    interleave dq, 10, 11, 2, 3
    interleave dq, 12, 13, 4, 5
    interleave dq, 14, 15, 6, 7
    interleave qdq, 0, 1, 8, 10
    interleave qdq, 2, 3, 9, 11
    interleave qdq, 4, 5, 12, 14
    interleave qdq, 6, 7, 13, 15
    interleave_halves 8, 12, 0, 4
    interleave_halves 9, 13, 1, 5
    interleave_halves 10, 14, 2, 6
    interleave_halves 11, 15, 3, 7
    .irp block, 0, 1, 2, 3, 4, 5, 6, 7
        vmovdqu ymm\block, [rsi + 64 * \block + \offset]
    .endr
    vpxor ymm0, ymm0, ymm8
    vpxor ymm1, ymm1, ymm9
    vpxor ymm2, ymm2, ymm10
    vpxor ymm3, ymm3, ymm11
    vpxor ymm4, ymm4, ymm12
    vpxor ymm5, ymm5, ymm13
    vpxor ymm6, ymm6, ymm14
    vpxor ymm7, ymm7, ymm15
    .irp block, 0, 1, 2, 3, 4, 5, 6, 7
        vmovdqu [rsi + 64 * \block + \offset], ymm\block
    .endr
.endm

    sub rsp, 8 * 32
    .irp row, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15
        vpbroadcastd ymm\row, dword ptr [rdi + 4 * \row]
    .endr
    vpaddd ymm12, ymm12, [rip + {lanes}]
    save 11, 11

    # Ten double rounds. A row returns to its register two quarter rounds before it is needed.
    mov ecx, 10
2:
    quarter_round 0, 4, 8, 12
    save 8, 8
    restore 8, 11
    quarter_round 1, 5, 9, 13
    quarter_round 2, 6, 10, 14
    quarter_round 3, 7, 8, 15
    quarter_round 1, 6, 8, 12
    save 8, 11
    restore 8, 8
    quarter_round 0, 5, 10, 15
    quarter_round 3, 4, 9, 14
    quarter_round 2, 7, 8, 13
    sub ecx, 1
    jnz 2b

    vpaddd ymm12, ymm12, [rip + {lanes}]
    .irp row, 8, 9, 10, 12, 13, 14, 15
        save \row, \row
    .endr
    apply 0
    .irp register, 0, 1, 2, 3, 4, 5, 6, 7
        vmovdqu ymm\register, [rsp + 32 * \register]
    .endr
    apply 32

    add rsp, 8 * 32
    vzeroupper
    ret
