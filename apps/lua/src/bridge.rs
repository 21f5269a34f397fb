//! The calls between Rust and C; `c/bridge.h` has the same declarations.

use alloc::vec::Vec;
use core::ffi::{CStr, c_char, c_void};
use core::{mem, ptr, slice};

use bytes::Bytes;
use sessions::Reply;

use crate::exchange::Exchange;
use crate::{DIGEST_BYTES, Edition, numbers};

/// The result of a call from C that has failed. All other results are numbers of steps.
const FAILED: i64 = -1;
/// The arena consists of words, so that it is aligned for everything that Lua stores.
const WORD_BYTES: usize = size_of::<u64>();

/// How a task has ended.
#[repr(C)]
#[expect(dead_code, reason = "C makes the values")]
pub(crate) enum Status {
    Done,
    /// The reply describes an error.
    Failed,
    NoSteps,
    NoMemory,
    TooDeep,
    /// The exchange has refused a command or a reply; [`Exchange::refusal`] says why.
    Refused,
}

/// The kind of an [`Item`]. In the reply of a script, `Array` starts every list, and `Map`, `Set` or `End`
/// ends it.
#[repr(C)]
#[expect(dead_code, reason = "C makes the values")]
enum Kind {
    Nil,
    Integer,
    Bulk,
    Double,
    Status,
    Error,
    Array,
    Map,
    Set,
    End,
}

/// A part of a command or a reply.
#[repr(C)]
struct Item {
    kind: Kind,
    /// The value of an integer, the length of a text, or the number of elements of a received list.
    number: i64,
    /// The bytes of a text; null for other kinds.
    data: *const u8,
}

impl Item {
    fn number(kind: Kind, number: i64) -> Item {
        Item { kind, number, data: ptr::null() }
    }

    fn text(kind: Kind, text: &[u8]) -> Item {
        Item { kind, number: text.len() as i64, data: text.as_ptr() }
    }
}

/// The arguments of a task, and the counters that C updates while it runs.
#[repr(C)]
struct Job {
    edition: Edition,
    arena: *mut u64,
    /// The size of the arena, in bytes.
    size: usize,
    /// The allocated part of the arena, in bytes.
    used: usize,
    /// The steps that are left; negative once the script has taken too many.
    steps: i64,
    /// The state of `math.random`.
    random: u64,
    source: *const u8,
    source_size: usize,
    /// The [`Exchange`], which C passes back to the functions here.
    exchange: *mut c_void,
}

/// The calls that are on the stack while the host executes a command.
macro_rules! calls {
    ($abi:literal) => {
        // C keeps the current job in a variable for each thread. In the image that is a plain static,
        // because a node has one thread.
        unsafe extern $abi {
            fn script_prepare(job: &mut Job) -> Status;
            fn script_compile(job: &mut Job) -> Status;
            fn script_evaluate(job: &mut Job) -> Status;
        }

        // SAFETY: the name is unique.
        #[unsafe(no_mangle)]
        extern $abi fn script_call(exchange: &mut Exchange<'_>, steps_left: i64) -> i64 {
            exchange.call(steps_left.try_into().unwrap_or(0)).map_or(FAILED, i64::from)
        }
    };
}

// The panic of a host unwinds through C, so that the simulator can report it. The image cannot link that.
#[cfg(panic = "unwind")]
calls!("C-unwind");
#[cfg(not(panic = "unwind"))]
calls!("C");

pub(crate) enum Task {
    Compile,
    Evaluate { random: u64 },
}

/// All memory of Lua.
pub(crate) struct Arena {
    edition: Edition,
    /// Never moves, because it contains pointers to itself.
    memory: Vec<u64>,
    /// The used part of the memory when the libraries had been opened. Every run starts from it.
    prepared: Vec<u64>,
}

impl Arena {
    pub fn new(edition: Edition) -> Arena {
        let memory = alloc::vec![0; edition.memory().bytes / WORD_BYTES];
        let mut arena = Arena { edition, memory, prepared: Vec::new() };
        let mut job = arena.job(b"", edition.steps_max());
        // SAFETY: the job describes an empty arena, and this task uses no exchange.
        let status = unsafe { script_prepare(&mut job) };
        assert!(matches!(status, Status::Done), "the libraries fit the limits");
        arena.prepared = arena.memory[..job.used / WORD_BYTES].to_vec();
        arena
    }

    /// Resets the memory to the prepared state, and describes it for C.
    fn job(&mut self, source: &[u8], steps: u32) -> Job {
        self.memory[..self.prepared.len()].copy_from_slice(&self.prepared);
        Job {
            edition: self.edition,
            arena: self.memory.as_mut_ptr(),
            size: self.memory.len() * WORD_BYTES,
            used: self.prepared.len() * WORD_BYTES,
            steps: steps.into(),
            random: 0,
            source: source.as_ptr(),
            source_size: source.len(),
            exchange: ptr::null_mut(),
        }
    }

    /// Runs a task from the prepared state, and subtracts the steps that it takes from `steps`.
    pub fn perform(
        &mut self,
        task: Task,
        source: &[u8],
        steps: &mut u32,
        exchange: &mut Exchange<'_>,
    ) -> Status {
        let budget = self.edition.steps_max().min(*steps);
        let mut job = Job { exchange: ptr::from_mut(exchange).cast(), ..self.job(source, budget) };
        // SAFETY: the arena has the prepared state at its original address. The source and the exchange are
        // borrowed until the call returns, and the next job overwrites all that refers to them.
        let status = unsafe {
            match task {
                Task::Compile => script_compile(&mut job),
                Task::Evaluate { random } => {
                    job.random = random;
                    script_evaluate(&mut job)
                }
            }
        };
        *steps -= budget - u32::try_from(job.steps).unwrap_or(0);
        status
    }
}

// SAFETY: no other symbol starts with `script_`.
#[unsafe(no_mangle)]
extern "C" fn script_input(exchange: &Exchange<'_>, list: u32, index: usize) -> Item {
    let word = exchange.inputs[list as usize].get(index);
    word.map_or(Item::number(Kind::Nil, 0), |word| Item::text(Kind::Bulk, word))
}

// SAFETY: the name is unique.
#[unsafe(no_mangle)]
unsafe extern "C" fn script_word(
    exchange: &mut Exchange<'_>,
    data: *const u8,
    size: usize,
) -> bool {
    // SAFETY: C passes a string with its length.
    exchange.add_word(unsafe { slice::from_raw_parts(data, size) }).is_some()
}

// SAFETY: the name is unique. C copies the item's text before it uses the exchange again.
#[unsafe(no_mangle)]
extern "C" fn script_receive(exchange: &mut Exchange<'_>) -> Item {
    match exchange.receive() {
        Reply::Ok => Item::text(Kind::Status, b"OK"),
        Reply::Simple(text) => Item::text(Kind::Status, text.as_bytes()),
        Reply::Error(text) => Item::text(Kind::Error, text),
        Reply::Integer(number) => Item::number(Kind::Integer, *number),
        Reply::Bulk(data) | Reply::Text(data) | Reply::Double(data) => Item::text(Kind::Bulk, data),
        Reply::Nil | Reply::NilArray => Item::number(Kind::Nil, 0),
        Reply::Array(list)
        | Reply::Set(list)
        | Reply::Map(list)
        | Reply::Push(list)
        | Reply::Pairs(list) => {
            let list = mem::take(list);
            Item::number(Kind::Array, exchange.enter(list) as i64)
        }
    }
}

// SAFETY: the name is unique.
#[unsafe(no_mangle)]
unsafe extern "C" fn script_reply(exchange: &mut Exchange<'_>, item: Item) -> bool {
    let text: &[u8] = match item.kind {
        Kind::Array => {
            exchange.open_list();
            return true;
        }
        // SAFETY: for these, C passes a string with its length.
        Kind::Bulk | Kind::Double | Kind::Status | Kind::Error => unsafe {
            slice::from_raw_parts(item.data, item.number as usize)
        },
        _ => b"",
    };
    if exchange.admit(text).is_none() {
        return false;
    }
    let part = match item.kind {
        Kind::Nil | Kind::Array => Reply::Nil,
        Kind::Integer => Reply::Integer(item.number),
        Kind::Bulk => Reply::Bulk(Bytes::copy_from_slice(text)),
        Kind::Double => Reply::Double(Bytes::copy_from_slice(text)),
        Kind::Status => exchange.status(text),
        Kind::Error => crate::error(&[text]),
        Kind::Map => Reply::Map(exchange.close_list()),
        Kind::Set => Reply::Set(exchange.close_list()),
        Kind::End => Reply::Array(exchange.close_list()),
    };
    exchange.add(part);
    true
}

// SAFETY: the name is unique.
#[unsafe(no_mangle)]
unsafe extern "C" fn script_sha1(data: *const u8, size: usize, hex: *mut [u8; 2 * DIGEST_BYTES]) {
    // SAFETY: C passes a string with its length, and room for the result.
    unsafe { hex.write(crate::hex_digest(slice::from_raw_parts(data, size))) }
}

// SAFETY: the name is unique.
#[unsafe(no_mangle)]
unsafe extern "C" fn script_format(
    out: *mut u8,
    room: usize,
    form: *const c_char,
    number: f64,
    text: *const c_char,
) -> i64 {
    // SAFETY: both strings end with a zero, and `out` is an array of `room` bytes, at least one.
    unsafe {
        let text = if text.is_null() { c"" } else { CStr::from_ptr(text) };
        let (result, steps) =
            numbers::format(CStr::from_ptr(form).to_bytes(), number, text.to_bytes());
        let size = result.len().min(room - 1);
        out.copy_from_nonoverlapping(result.as_ptr(), size);
        out.add(size).write(0);
        steps as i64
    }
}

// SAFETY: the name is unique.
#[unsafe(no_mangle)]
unsafe extern "C" fn script_parse(text: *const u8, size: usize, number: &mut f64) -> i64 {
    // SAFETY: C passes a string with its length.
    let parsed = numbers::parse(unsafe { slice::from_raw_parts(text, size) });
    let Some((value, steps)) = parsed else { return FAILED };
    *number = value;
    steps as i64
}

// SAFETY: the name is unique.
#[unsafe(no_mangle)]
extern "C" fn script_math(function: numbers::Function, x: f64, y: f64) -> f64 {
    function.compute(x, y)
}
