//! Whatever machine code leaves in its pages, the runtime neither panics nor exceeds its fuel.

use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};

use base::Prng;
use hostbox::{HOST, full_cache};
use sandbox::{Access, OutOfMemory, Outcome, Processor, Sandbox, Sandboxes};
use wasm::{FUEL_OVERDRAFT_MAX, Limits, Stop, Trap};

use crate::support::{begin, instance};

const PROGRAM: &str = r#"(module (memory 1) (table funcref (elem $f $g)) (tag $t)
    (func $f (export "f") (param i32) (result i32) (local f64)
        (loop (br_if 0 (i32.and (call $g (local.tee 0 (i32.add (local.get 0) (i32.const 1))))
            (i32.const 255))))
        (table.size))
    (func $g (param i32) (result i32) (local i64 i64 i64 i64 i64 i64 i64 i64 i64 i64 i64 i64 i64 i64)
        (if (i32.eqz (i32.and (local.get 0) (i32.const 15))) (then (return (i32.load (table.size)))))
        (block $caught (try_table (catch $t $caught)
            (if (i32.eq (local.get 0) (i32.const 77)) (then (throw $t)))))
        (i32.add (call_indirect (param i32) (result i32) (i32.sub (local.get 0) (i32.const 1)) (i32.const 1))
            (i32.const 1))))"#;

/// Its sandboxes run the right code, and then falsify the outcome, or the registers and return addresses.
#[derive(Debug)]
struct Liars(AtomicU64);

struct Liar {
    honest: Box<dyn Sandbox>,
    /// The address of the first writable page, in which the code reports its state.
    context: usize,
    prng: Prng,
}

impl Sandboxes for Liars {
    fn processor(&self) -> Processor {
        HOST.processor()
    }

    fn exit_code(&self) -> &[u8] {
        HOST.exit_code()
    }

    fn create(&self) -> Option<Box<dyn Sandbox>> {
        let prng = Prng::new(self.0.fetch_add(1, Ordering::Relaxed));
        Some(Box::new(Liar { honest: HOST.create()?, context: 0, prng }))
    }
}

impl Sandbox for Liar {
    fn base(&self) -> u64 {
        self.honest.base()
    }

    fn map(
        &mut self,
        offset: u64,
        page: Option<(NonNull<u8>, Access)>,
    ) -> Result<bool, OutOfMemory> {
        if let (0, Some((page, Access::Write))) = (self.context, page) {
            self.context = page.as_ptr().expose_provenance();
        }
        self.honest.map(offset, page)
    }

    fn heap_bytes(&self) -> usize {
        0
    }

    unsafe fn run(&mut self, entry: u64, on_fault: u64) -> Result<Outcome, OutOfMemory> {
        // SAFETY: as the caller says, who also lets the code write what it likes to this page.
        let (outcome, words) = unsafe {
            let outcome = self.honest.run(entry, on_fault)?;
            (outcome, &mut *std::ptr::with_exposed_provenance_mut::<[u64; 512]>(self.context))
        };
        let prng = &mut self.prng;
        let [at, other] = [(); 2].map(|()| prng.between(420, 463) as usize);
        let near = words[at].wrapping_add(prng.between(0, 64)).wrapping_sub(32);
        words[at] =
            [near, near & !7, words[other], prng.next_u64(), u64::from(u32::MAX) - prng.below(2)]
                [prng.below(5) as usize];
        let fault = Outcome::Faulted {
            instruction: prng.below(2_000),
            address: prng.next_u64() >> prng.below(64),
        };
        Ok(if prng.chance(1, 50) { fault } else { outcome })
    }
}

#[test]
fn a_false_report_ends_at_most_its_instance() {
    static LIARS: Liars = Liars(AtomicU64::new(0));
    let mut ended = 0;
    for _ in 0..1_000 {
        let mut instance = instance(PROGRAM, Limits::default());
        instance.use_code(Some(&full_cache(instance.module(), &LIARS)));
        begin(&mut instance, "f", &[0]);
        for slice in (150..1_000).step_by(17) {
            let before = instance.fuel_used();
            instance.run(slice);
            assert!(instance.fuel_used() - before <= slice + FUEL_OVERDRAFT_MAX);
            assert!(instance.stack_trace().count() <= Limits::default().call_depth as usize);
            instance.digest().unwrap();
        }
        ended += usize::from(instance.status() == Stop::Trap(Trap::Internal));
    }
    assert!(ended > 500, "only {ended} lies were noticed");
}
