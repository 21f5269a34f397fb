# A boot loader for QEMU that starts the image as Firecracker did before it knew PVH: in long mode, at the
# entry point of the ELF file (the symbol `image`), with RSI = Linux's `boot_params`. QEMU starts this loader
# by PVH, whose memory map, command line and initial RAM disk it passes on.
.intel_syntax noprefix

.section .note.Xen, "a", @note
.align 4
  .long 4, 4, 18
  .asciz "Xen"
  .long _start

.text
.code32
.global _start
_start:
  cld
  mov dword ptr [params + 0x202], 0x53726448    # "HdrS"
  mov eax, [ebx + 24]                           # command line
  mov [params + 0x228], eax
  cmp dword ptr [ebx + 12], 0                   # modules
  je 1f
  mov esi, [ebx + 16]
  mov eax, [esi]
  mov [params + 0x218], eax
  mov eax, [esi + 8]
  mov [params + 0x21c], eax
1:
  mov edx, [ebx + 48]                           # memory map: entries of 24 bytes become entries of 20
  mov [params + 0x1e8], dl
  mov esi, [ebx + 40]
  mov edi, offset params + 0x2d0
2:
  mov ecx, 20
  rep movsb
  add esi, 4
  dec edx
  jnz 2b

  mov eax, cr4
  or eax, 0x20
  mov cr4, eax
  mov eax, offset level4
  mov cr3, eax
  mov ecx, 0xc0000080
  rdmsr
  or eax, 0x100
  wrmsr
  mov eax, cr0
  or eax, 0x80000000
  mov cr0, eax
  lgdt [gdt_pointer]
  ljmp 8, offset long_mode

.code64
long_mode:
  mov esi, offset params
  xor ebx, ebx
  mov eax, offset image
  jmp rax

.align 8
gdt:
  .quad 0, 0x00af9b000000ffff
gdt_pointer:
  .word 15
  .long gdt

# The first GiB is mapped to itself.
.align 4096
level4:
  .quad level3 + 3
.align 4096, 0
level3:
  .quad level2 + 3
.align 4096, 0
level2:
  .set page, 0
  .rept 512
  .quad page << 21 | 0x83
  .set page, page + 1
  .endr
params:
  .skip 4096
