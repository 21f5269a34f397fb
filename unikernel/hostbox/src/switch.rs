//! Jumps into a sandbox and back, and turns its signals into outcomes.

use std::arch::naked_asm;
use std::cell::Cell;
use std::ffi::c_void;
use std::ptr::null_mut;
use std::sync::{LazyLock, OnceLock};

use libc::{SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGTRAP, sigaction, siginfo_t, ucontext_t};
use sandbox::{Outcome, SANDBOX_BYTES};

const SIGNALS: [i32; 5] = [SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP];
const SIGNAL_STACK_BYTES: usize = 64 << 10;

#[derive(Clone, Copy)]
struct Run {
    base: u64,
    on_fault: u64,
    outcome: Outcome,
}

thread_local! {
    static RUN: Cell<Option<Run>> = const { Cell::new(None) };
    /// The stack of a sandbox is too small for a signal.
    static SIGNAL_STACK: () = add_signal_stack();
}

/// The handlers that ours have replaced.
static PREVIOUS: OnceLock<[sigaction; SIGNALS.len()]> = OnceLock::new();

// The caller's stack pointer during a run.
std::arch::global_asm!(
    r#".pushsection .tbss, "awT", @nobits"#,
    ".balign 8",
    ".globl hostbox_stack",
    ".hidden hostbox_stack",
    "hostbox_stack: .zero 8",
    ".popsection",
);

#[unsafe(naked)]
unsafe extern "C" fn enter(address: u64) {
    naked_asm!(
        ".irp register, rbx, rbp, r12, r13, r14, r15",
        "push \\register",
        ".endr",
        "mov rax, [rip + hostbox_stack@GOTTPOFF]",
        "mov fs:[rax], rsp",
        "jmp rdi",
    )
}

/// Returns from [`enter`].
#[unsafe(naked)]
unsafe extern "C" fn leave() {
    naked_asm!(
        "mov rax, [rip + hostbox_stack@GOTTPOFF]",
        "mov rsp, fs:[rax]",
        ".irp register, r15, r14, r13, r12, rbp, rbx",
        "pop \\register",
        ".endr",
        "ret",
    )
}

fn address_of_leave() -> u64 {
    (leave as *const ()).expose_provenance() as u64
}

pub(crate) fn exit_code() -> &'static [u8] {
    const MOV_RAX: &[u8] = &[0x48, 0xb8];
    const JMP_RAX: &[u8] = &[0xff, 0xe0];
    static CODE: LazyLock<Vec<u8>> =
        LazyLock::new(|| [MOV_RAX, &address_of_leave().to_le_bytes(), JMP_RAX].concat());
    &CODE
}

/// # Safety
/// The code at `entry` touches only its sandbox, and ends with the [`exit_code`] or a signal.
pub(crate) unsafe fn run(base: u64, entry: u64, on_fault: u64) -> Outcome {
    PREVIOUS.get_or_init(|| SIGNALS.map(install));
    SIGNAL_STACK.with(|()| {});
    RUN.set(Some(Run { base, on_fault, outcome: Outcome::Left }));
    // SAFETY: as the caller says.
    unsafe { enter(base + entry) };
    RUN.take().map_or(Outcome::Killed, |run| run.outcome)
}

fn add_signal_stack() {
    let memory = vec![0_u8; SIGNAL_STACK_BYTES].leak();
    let stack =
        libc::stack_t { ss_sp: memory.as_mut_ptr().cast(), ss_flags: 0, ss_size: memory.len() };
    // SAFETY: the memory is never freed.
    assert_eq!(unsafe { libc::sigaltstack(&raw const stack, null_mut()) }, 0);
}

/// Returns the previous handler.
fn install(signal: i32) -> sigaction {
    // SAFETY: zeros are a valid action, and the handler has the signature that the flags name.
    unsafe {
        let (mut action, mut previous): (sigaction, sigaction) = std::mem::zeroed();
        action.sa_sigaction = (handle as *const ()).expose_provenance();
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        assert_eq!(sigaction(signal, &raw const action, &raw mut previous), 0);
        previous
    }
}

unsafe extern "C" fn handle(signal: i32, info: *mut siginfo_t, context: *mut c_void) {
    let Some(mut run) = RUN.get() else { return restore_previous() };
    // SAFETY: the kernel passes these, for the duration of the call.
    let (address, context) = unsafe { ((*info).si_addr(), &mut *context.cast::<ucontext_t>()) };
    let next = &mut context.uc_mcontext.gregs[libc::REG_RIP as usize];
    let [instruction, address] =
        [*next as u64, address.addr() as u64].map(|it| it.wrapping_sub(run.base));
    if signal == SIGSEGV && run.outcome == Outcome::Left && address < SANDBOX_BYTES {
        run.outcome = Outcome::Faulted { instruction, address };
        *next = (run.base + run.on_fault) as i64;
    } else {
        run.outcome = Outcome::Killed;
        *next = address_of_leave() as i64;
    }
    RUN.set(Some(run));
}

/// The signal is a crash of the process. The instruction raises it again, for whoever was to report that.
fn restore_previous() {
    for (signal, action) in SIGNALS.iter().zip(PREVIOUS.get().into_iter().flatten()) {
        // SAFETY: the action was installed before.
        unsafe { sigaction(*signal, action, null_mut()) };
    }
}
