//! The switch as a program of its own.

fn main() -> std::process::ExitCode {
    vswitch::program::main(std::env::args_os().skip(1).collect())
}
