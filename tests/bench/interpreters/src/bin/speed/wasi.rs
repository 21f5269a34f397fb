//! As much of WASI as the test programs need, the same for every runtime: output, and a clock that is fake.

const UNSUPPORTED: i32 = 52;
const BAD_DESCRIPTOR: i32 = 8;

/// A program's memory.
pub trait Memory {
    fn read(&mut self, address: u32, buffer: &mut [u8]);
    fn write(&mut self, address: u32, bytes: &[u8]);
}

#[derive(Default)]
pub struct Wasi {
    pub output: Vec<u8>,
    nanoseconds: u64,
}

impl Wasi {
    /// Executes a call and returns its error number.
    pub fn call(&mut self, name: &str, arguments: &[u32], memory: &mut dyn Memory) -> i32 {
        match (name, arguments) {
            ("fd_write", &[_, list, count, written]) => {
                let before = self.output.len();
                for entry in (0..count).map(|index| list + 8 * index) {
                    let (address, length) = (word(memory, entry), word(memory, entry + 4));
                    let start = self.output.len();
                    self.output.resize(start + length as usize, 0);
                    memory.read(address, &mut self.output[start..]);
                }
                memory.write(written, &((self.output.len() - before) as u32).to_le_bytes());
            }
            ("args_sizes_get" | "environ_sizes_get", &[count, bytes]) => {
                memory.write(count, &[0; 4]);
                memory.write(bytes, &[0; 4]);
            }
            ("args_get" | "environ_get", _) => {}
            // CoreMark checks its results only after a run of 10 seconds.
            ("clock_time_get", &[_, _, time]) => {
                self.nanoseconds += 10_000_000_000;
                memory.write(time, &self.nanoseconds.to_le_bytes());
            }
            ("fd_prestat_get", _) => return BAD_DESCRIPTOR,
            ("proc_exit", _) => panic!("the program failed: {}", self.output.escape_ascii()),
            _ => return UNSUPPORTED,
        }
        0
    }
}

fn word(memory: &mut dyn Memory, address: u32) -> u32 {
    let mut bytes = [0; 4];
    memory.read(address, &mut bytes);
    u32::from_le_bytes(bytes)
}
