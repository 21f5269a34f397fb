/* One ELF file that a hypervisor loads at 2 MiB (unikernel/platform/src/boot). It is entered at the address in
   the PVH note, or else at the entry point, like a 64-bit Linux kernel. */
ENTRY(linux_start)
PHDRS {
  note PT_NOTE FLAGS(4);
  image PT_LOAD FLAGS(7);
}
SECTIONS {
  . = 0x200000;
  image_start = .;
  .note.Xen : { KEEP(*(.note.Xen)) } :image :note
  .note : { *(.note.hermit*) *(.note.*) } :image
  .boot : { KEEP(*(.boot)) } :image
  /* QEMU's translator looks up every jump that leaves its page. A few handlers of the interpreter that
     crossed one made a numeric program a tenth slower, so each kind is aligned to its usual size. */
  .text.calls : SUBALIGN(512) {
    *(.text.*4wasm11interpreter*Call*7Handler3run* .text.*4wasm11interpreter*7Handler3run*Call*)
    *(.text.*4wasm11interpreter*Return*7Handler3run*)
  } :image
  .text.operations : SUBALIGN(128) {
    *(.text.*4wasm11interpreter7numeric*7Handler3run*8Dispatch*)
    *(.text.*4wasm11interpreter6access*7Handler3run*8Dispatch*)
  } :image
  .text.handlers : SUBALIGN(256) { *(.text.*4wasm11interpreter*7Handler3run*) } :image
  .text : {
    /* For the same reason, these busy functions start a page. */
    . = ALIGN(4096);
    *(.text.coterie_mem .text.*GlobalAlloc5alloc .text.*___rust_dealloc .text.*___rust_realloc)
    *(.text.*4Heap10reallocate .text.*11RawVecInner11finish_growB7_ .text.*5http14head9find_line)
    . = ALIGN(4096);
    *(.text.*5http1*7Section4read)
    . = ALIGN(4096);
    *(.text.*5http2*10Connection6decode)
    . = ALIGN(4096);
    *(.text.*5http24send13encode_fields)
    /* Loops over every byte or cell of a value. One that crosses a page costs a fifth of the throughput. */
    . = ALIGN(4096);
    *(.text.*7smoltcp4wire3tcp*_checksum* .text.*7smoltcp*8checksum4data)
    *(.text.*12instructions6crc32c .text.*6Crc32c6update)
    . = ALIGN(4096);
    *(.text.*5Cells10value_part .text.*5Cells11append_copy .text.*5Cells6append .text.*5Cells4take)
    *(.text.*5Cells7release .text.*5cells*6Pieces*8Iterator4next)
    *(.text .text.*)
  } :image
  .rodata : { *(.rodata .rodata.*) } :image
  .eh_frame : { *(.eh_frame .eh_frame.*) } :image
  .gcc_except_table : { *(.gcc_except_table .gcc_except_table.*) } :image
  .data.rel.ro : { *(.data.rel.ro .data.rel.ro.*) } :image
  .got : { *(.got .got.plt) } :image
  .data : { *(.data .data.*) } :image
  .tdata : { *(.tdata .tdata.*) } :image
  .tbss : { *(.tbss .tbss.*) } :image
  . = ALIGN(4096);
  __bss_start = .;
  .bss : { *(.bss .bss.*) *(COMMON) } :image
  . = ALIGN(4096);
  image_used_end = .;
  . = ALIGN(0x200000);
  image_end = .;
}
/* The boot information says that there is no thread-local data. */
ASSERT(SIZEOF(.tdata) == 0 && SIZEOF(.tbss) == 0, "thread-local data is not supported in the image")
