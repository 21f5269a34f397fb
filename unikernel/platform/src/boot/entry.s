# The first instructions of the image: from the hypervisor's 32-bit hand-over to Rust in long mode.
#
# The hypervisor finds `pvh_start` through the ELF note below (x86/HVM direct boot ABI, "PVH") and enters it
# in 32-bit protected mode with paging off and EBX = the physical address of `hvm_start_info`.
# One that does not know the note enters `linux_start` in long mode, with RSI = the address of `boot_params`.
# A boot loader finds `multiboot_start` through the header of Multiboot 2, and enters it like `pvh_start`.

.section .note.Xen, "a", @note
.align 4
  .long 4                       # length of the name
  .long 4                       # length of the entry address
  .long 18                      # XEN_ELFNOTE_PHYS32_ENTRY
  .asciz "Xen"
  .long pvh_start

# PAE (and FXSAVE, SIMD exceptions), the tables, EFER.LME and NXE, then paging.
.macro enable_long_mode
  mov eax, cr4
  or eax, 0x620
  mov cr4, eax
  mov eax, offset boot_level4
  mov cr3, eax
  mov ecx, 0xC0000080
  rdmsr
  or eax, 0x900
  wrmsr
  mov eax, cr0
  or eax, 0x80000022            # paging, native FPU errors, monitor coprocessor
  and eax, -5                   # no FPU emulation
  mov cr0, eax
.endm

.section .boot, "ax"
.align 8
.Lheader:
  .long 0xe85250d6, 0, .Lheader_end - .Lheader, 0x100000000 - 0xe85250d6 - (.Lheader_end - .Lheader)
  .short 3, 0                   # the entry address
  .long 12, multiboot_start, 0
  .short 5, 1                   # any frame buffer, if there is one
  .long 20, 0, 0, 0, 0
  .long 0, 8                    # the end
.Lheader_end:

.code32
multiboot_start:
  mov ebp, 1
  jmp .Lcommon

.code64
.global linux_start
linux_start:
  # Back to the state of a PVH entry, so that there is one way from there on.
  cli
  mov ebx, esi
  mov esp, offset boot_stack_top
  lgdt [rip + boot_gdt_pointer]
  push 24
  mov eax, offset .Lcompatibility
  push rax
  retfq

.code32
.Lcompatibility:
  mov ax, 16
  mov ds, ax
  mov es, ax
  mov ss, ax
  mov eax, cr0
  btr eax, 31                   # paging, and with it long mode
  mov cr0, eax

.global pvh_start
pvh_start:
  xor ebp, ebp                  # whether it is Multiboot, kept for Rust's second argument
.Lcommon:
  cli
  cld
  mov esp, offset boot_stack_top
  mov edi, ebx                  # start info, kept for Rust's first argument

  # Identity-map the first 4 GiB, so that every 32-bit device register is reachable. One level-4 entry,
  # four level-3 entries, 2048 pages of 2 MiB. Nothing behind the image can be executed. The last level-3
  # entry is for `boot_window`, which follows their tables.
  mov eax, offset boot_level3
  or eax, 3                     # present, writable
  mov [boot_level4], eax
  mov eax, offset boot_level2
  or eax, 3
  xor ecx, ecx
.Llevel3:
  mov [boot_level3 + ecx * 8], eax
  add eax, 4096
  inc ecx
  cmp ecx, 4
  jne .Llevel3
  mov [boot_level3 + 511 * 8], eax
  xor ecx, ecx
.Llevel2:
  mov eax, ecx
  shl eax, 21
  or eax, 0x83                  # present, writable, 2 MiB page
  mov [boot_level2 + ecx * 8], eax
  cmp eax, offset image_end
  jb .Limage
  mov dword ptr [boot_level2 + ecx * 8 + 4], 0x80000000
.Limage:
  inc ecx
  cmp ecx, 2048
  jne .Llevel2

  # The first 2 MiB are mapped with 4 KiB pages, because parts of them are not cached.
  xor ecx, ecx
.Llevel1:
  mov eax, ecx
  shl eax, 12
  or eax, 3
  mov [boot_level1 + ecx * 8], eax
  inc ecx
  cmp ecx, 512
  jne .Llevel1
  mov eax, offset boot_level1
  or eax, 3
  mov [boot_level2], eax

  enable_long_mode
  lgdt [boot_gdt_pointer]
  push 8
  mov eax, offset pvh_long_mode
  push eax
  retf

.code64
pvh_long_mode:
  mov ax, 16
  mov ds, ax
  mov es, ax
  mov ss, ax
  mov fs, ax
  mov gs, ax
  mov rsp, offset boot_stack_top
  mov edi, edi                  # the upper half is undefined after 32-bit code
  mov esi, ebp
  call pvh_main
  ud2

# A further processor begins in real mode, at a copy of these bytes in the first MiB. Several may do so at the
# same time, so they use no stack until each has found its own.
.code16
.global processor_start, processor_start_end
processor_start:
  cli
  cld
  .byte 0x2e, 0x66, 0x0f, 0x01, 0x16    # lgdt cs:[...], with a base of 32 bits
  .word .Lprocessor_gdt_pointer - processor_start
  mov eax, 0x11                 # protected mode, with caches
  mov cr0, eax
  .byte 0x66, 0xea              # jmp far, with an offset of 32 bits
  .long .Lprocessor_protected_mode
  .word 24
.Lprocessor_gdt_pointer:
  .word 31
  .long boot_gdt
processor_start_end:

.code32
.Lprocessor_protected_mode:
  mov ax, 16
  mov ds, ax
  mov es, ax
  mov ss, ax
  enable_long_mode
  .byte 0xea                    # jmp far
  .long .Lprocessor_long_mode
  .word 8

.code64
.Lprocessor_long_mode:
  mov eax, 1
  cpuid
  shr ebx, 24                   # the APIC ID
  mov rsp, [processor_stacks + rbx * 8]
  call processor_main
  ud2

.section .rodata
.align 8
boot_gdt:
  .quad 0
  .quad 0x00AF9A000000FFFF      # 64-bit code
  .quad 0x00CF92000000FFFF      # data
  .quad 0x00CF9A000000FFFF      # 32-bit code
boot_gdt_pointer:
  .word 31
  .quad boot_gdt

.section .bss
.align 4096
boot_level4: .skip 4096
.global boot_level3
boot_level3: .skip 4096
boot_level2: .skip 16384
.global boot_window
boot_window: .skip 4096
boot_level1: .skip 4096
# One stack serves `pvh_main` and then the kernel, which is entered with the low end of its 32 KiB in RSP. No
# guard page protects the page tables, so there is as much again below.
.skip 32768
.global kernel_boot_stack
kernel_boot_stack: .skip 32768
boot_stack_top:
