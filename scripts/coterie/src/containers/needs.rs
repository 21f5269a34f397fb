//! The default memory and CPU of a program. They follow from the headers of its sections, so that few blocks
//! of an uploaded image have to be read.

use api::{Nodes, document};
use sched::spec::{NO_CPU_LIMIT, Template};

const MIB: u64 = 1 << 20;
/// For each further instance of a pool: what a small component writes, and the buffers of two connections.
const INSTANCE_BYTES: u64 = 256 << 10;
/// A replica with this much memory can read and write the largest values of the store.
const STORE_MEMORY_MIB: u64 = 4;
/// The code of a module follows at most a dozen standard sections, and a few custom ones.
const SECTIONS_MAX: usize = 64;
/// Whoever asks for at most this many thousandths of a processor has probably meant whole processors.
const MISTAKEN_CPU_MAX_MILLIS: u64 = 4;
/// The magic number and the version, before the first section.
const PREAMBLE_BYTES: usize = 8;
const CUSTOM_SECTION: u8 = 0;
const CODE_SECTION: u8 = 10;
/// The kind and the size of a section, and the start of its name.
pub(super) const HEADER_BYTES: usize = 24;

/// Returns [`HEADER_BYTES`] of a module from an offset on, or as many as there are.
pub(super) type ReadAt<'a> = &'a mut dyn FnMut(usize) -> anyhow::Result<Vec<u8>>;

/// Which resources the user has set.
#[derive(Clone, Copy)]
pub(super) struct Given {
    pub(super) memory: bool,
    pub(super) cpu: bool,
}

/// Raises the resources that are not given to what programs of this kind need.
pub(super) fn derive(
    template: &mut Template,
    given: Given,
    read: ReadAt<'_>,
) -> anyhow::Result<()> {
    if given.memory && given.cpu {
        return Ok(());
    }
    let Program { code_bytes, is_go, uses_store } = examine(read)?;
    let (memory_mib, cpu_millis) = match (code_bytes >> 10, is_go) {
        // Its collector lets the heap reach 4 MiB, and each connection has stacks and buffers.
        (..4_096, true) => (8, 250),
        (_, true) => (16, 250),
        (..384, _) => (1, 50),
        // A small interpreter, or a database with its cache.
        (..2_048, _) => (4, 100),
        (..4_096, _) => (8, 250),
        // Python, Ruby or JavaScript.
        _ => (64, 250),
    };
    if !given.memory {
        let further = u64::from(template.instances.unwrap_or(1).saturating_sub(1));
        let least = if uses_store { STORE_MEMORY_MIB * MIB } else { 0 };
        template.resources.memory_bytes = least.max(memory_mib * MIB + further * INSTANCE_BYTES);
    }
    if !given.cpu {
        let limit = template.cpu_limit_millis.filter(|limit| *limit != NO_CPU_LIMIT);
        template.resources.cpu_millis = cpu_millis.min(limit.map_or(u64::MAX, u64::from));
    }
    Ok(())
}

/// Whether the cluster accepts a CPU limit. It does not while it has the formats of release 0.3.0.
pub(super) fn has_cpu_limits(nodes: &mut Nodes<'_>) -> anyhow::Result<bool> {
    Ok(document(nodes.ask("/v1/schedule", None)?)?["cpu_limits"] == true)
}

/// A request that was only guessed must not slow a program down, so it is no limit.
pub(super) fn lift_cpu_limit(template: &mut Template, given: Given) {
    if !given.cpu {
        template.cpu_limit_millis.get_or_insert(NO_CPU_LIMIT);
    }
}

/// A warning about a CPU limit that looks like a number of whole processors, or about a request that a
/// replica cannot use.
pub(super) fn cpu_warning(name: &str, template: &Template) -> Option<String> {
    let request = template.resources.cpu_millis;
    if request > 1_000 {
        return Some(format!(
            "warning: container '{name}' reserves {request} thousandths of a processor for each replica, \
             but a replica has one thread, and uses at most 1000; run more replicas instead"
        ));
    }
    let millis = template.cpu_max_millis().filter(|it| *it <= MISTAKEN_CPU_MAX_MILLIS)?;
    Some(format!(
        "warning: container '{name}' gets only 0.{millis} % of a processor, because CPU is counted in \
         thousandths; a whole processor is 1000"
    ))
}

/// The header at an offset of a module in memory.
pub(super) fn header_at(module: &[u8], offset: usize) -> Vec<u8> {
    module.iter().skip(offset).take(HEADER_BYTES).copied().collect()
}

/// What the needs of a module are guessed from.
struct Program {
    /// The size of the code section, or 0 if none was found.
    code_bytes: usize,
    /// Whether Go has built the module.
    is_go: bool,
    /// Whether it was joined from a component that uses the store.
    uses_store: bool,
}

/// Reads the headers of a module's sections. The node finds out if the module is malformed.
fn examine(read: ReadAt<'_>) -> anyhow::Result<Program> {
    let mut offset = PREAMBLE_BYTES;
    let mut is_go = false;
    let mut uses_store = false;
    for _ in 0..SECTIONS_MAX {
        let header = read(offset)?;
        let Some(last) = header.iter().skip(1).take(5).position(|byte| *byte < 0x80) else { break };
        let (digits, content) = header[1..].split_at(last + 1);
        let size = digits.iter().rfold(0, |size, digit| size << 7 | usize::from(digit & 0x7f));
        if header[0] == CODE_SECTION {
            return Ok(Program { code_bytes: size, is_go, uses_store });
        }
        if let (CUSTOM_SECTION, [length, rest @ ..]) = (header[0], content) {
            let name = rest.get(..usize::from(*length));
            is_go |= name == Some(b"go:buildid");
            uses_store |= name == Some(component::STORE_SECTION.as_bytes());
        }
        offset += 1 + digits.len() + size;
    }
    Ok(Program { code_bytes: 0, is_go, uses_store })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needs(module: &[u8], memory: bool) -> (u64, u64) {
        let mut template = Template::default();
        let given = Given { memory, cpu: false };
        derive(&mut template, given, &mut |offset| Ok(header_at(module, offset))).unwrap();
        (template.resources.memory_bytes / MIB, template.resources.cpu_millis)
    }

    fn module(sections: &[u8], code_kib: u32) -> Vec<u8> {
        let size = [0, 7, 14, 21].map(|shift| (code_kib << 10 >> shift) as u8 | 0x80);
        [b"\0asm\x01\0\0\0", sections, &[CODE_SECTION], &size, &[0]].concat()
    }

    #[test]
    fn the_size_of_the_code_and_the_compiler_decide() {
        let memory = |code_kib| needs(&module(b"\x01\x01\0", code_kib), false).0;
        assert_eq!([383, 384, 2_047, 2_048, 4_096, 100_000].map(memory), [1, 4, 4, 8, 64, 64]);
        let go = |code_kib| module(b"\0\x8b\x80\x80\x80\0\x0ago:buildid", code_kib);
        assert_eq!([1_541, 6_747].map(|size| needs(&go(size), false)), [(8, 250), (16, 250)]);
        assert_eq!(needs(&go(1_541), true), (1, 250));
        assert_eq!(needs(&module(b"\0\x0e\x0dcoterie.store", 100), false), (4, 50));
    }

    #[test]
    fn only_a_request_that_was_given_is_a_limit() {
        let python = module(b"", 4_096);
        let cpu = |request: Option<u64>, cpu_limit_millis| {
            let mut template = Template { cpu_limit_millis, ..Template::default() };
            template.resources.cpu_millis = request.unwrap_or(template.resources.cpu_millis);
            let given = Given { memory: false, cpu: request.is_some() };
            derive(&mut template, given, &mut |offset| Ok(header_at(&python, offset))).unwrap();
            lift_cpu_limit(&mut template, given);
            (template.resources.cpu_millis, template.cpu_max_millis())
        };
        assert_eq!(cpu(None, None), (250, None));
        assert_eq!(cpu(None, Some(100)), (100, Some(100)));
        assert_eq!(cpu(None, Some(500)), (250, Some(500)));
        assert_eq!(cpu(Some(100), None), (100, Some(100)));
        assert_eq!(cpu(Some(100), Some(0)), (100, None));
    }

    #[test]
    fn a_limit_that_looks_like_whole_processors_gets_a_warning() {
        let warning = |cpu_millis, cpu_limit_millis| {
            let mut template = Template { cpu_limit_millis, ..Template::default() };
            template.resources.cpu_millis = cpu_millis;
            cpu_warning("web", &template)
        };
        assert!(warning(1_001, None).is_some_and(|it| it.contains("one thread")));
        assert_eq!(warning(1_000, Some(4_000)), None);
        assert!(warning(1, None).unwrap().contains("'web' gets only 0.1 % of a processor"));
        assert_eq!([warning(5, None), warning(1, Some(0))], [None, None]);
    }

    #[test]
    fn any_bytes_take_few_reads() {
        let mut prng = base::Prng::new(1);
        for round in 0..5_000 {
            let mut reads = 0;
            let mut read = |_| {
                reads += 1;
                Ok((0..round % HEADER_BYTES).map(|_| prng.next_u64() as u8).collect())
            };
            assert!(examine(&mut read).is_ok() && reads <= SECTIONS_MAX);
        }
    }
}
