# Into ring 3 and back. Nothing of ring 0 stays in a register, and nothing of ring 3 is relied on.

# RDI is the address of the code, RSI the number of the processor, RDX the place for the stack pointer in its
# task state, and CL whether it has AVX. Interrupts are disabled.
.section .text.ring3_enter, "ax"
.global ring3_enter
ring3_enter:
.irp register, rbx, rbp, r12, r13, r14, r15, rax
  push \register
.endr
  stmxcsr [rsp]
  lea rax, [rip + ring3_stacks]
  shl esi, 6                    # a cache line for each
  mov [rax + rsi], rsp
  mov [rdx], rsp
  test cl, cl
  jz .Lwithout_avx
  vzeroall
  jmp .Lcleared
.Lwithout_avx:
.irp number, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15
  xorps xmm\number, xmm\number
.endr
.Lcleared:
  mov rcx, rdi
  mov r11d, 0x202               # the flags: only interrupts are enabled
.irp register, eax, ebx, edx, esi, edi, ebp, r8d, r9d, r10d, r12d, r13d, r14d, r15d, esp
  xor \register, \register
.endr
  sysretq

# Where `syscall` leads, for each processor. It has cleared all flags.
.balign 16
.global ring3_entries
ring3_entries:
.set .Lnumber, 0
.rept {processors}
  .balign {entry_bytes}
  mov edi, offset .Lnumber
  jmp ring3_leave
  .set .Lnumber, .Lnumber + 1
.endr

# Returns from `ring3_enter` on the processor with the number in RDI.
.global ring3_leave
ring3_leave:
  lea rax, [rip + ring3_stacks]
  shl edi, 6
  mov rsp, [rax + rdi]
  ldmxcsr [rsp]
.irp register, rax, r15, r14, r13, r12, rbp, rbx
  pop \register
.endr
  ret

.section .bss.ring3_stacks, "aw", @nobits
.balign 64
ring3_stacks: .skip 64 * {processors}
.text
