//! An interactive session on the serial port of a node, through `scripts/cluster shell`.

use std::io::{Read, Write};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::{Cluster, wait};
use anyhow::{Context, Result, ensure};

use crate::screen::Screen;

/// How long an expected text may take to appear on the screen.
const SEEN_WITHIN: Duration = Duration::from_secs(10);
/// The key that detaches: Ctrl-].
const DETACH: &[u8] = b"\x1d";

/// A running `scripts/cluster shell`, and what it has printed.
pub struct Session {
    child: Child,
    keys: ChildStdin,
    received: Arc<Mutex<Vec<u8>>>,
}

impl Session {
    /// Attaches to a node's serial port.
    ///
    /// # Errors
    /// If the script cannot be started.
    pub fn attach(cluster: &Cluster, node: u16) -> Result<Session> {
        let mut command = cluster.command(&["shell", &node.to_string()]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let keys = child.stdin.take().context("no keyboard")?;
        let mut output = child.stdout.take().context("no screen")?;
        let received = Arc::new(Mutex::new(Vec::new()));
        let shown = Arc::clone(&received);
        // The thread ends when the child exits.
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                shown.lock().expect("nobody panics with it").extend_from_slice(&bytes[..count]);
            }
        });
        Ok(Session { child, keys, received })
    }

    /// Presses keys.
    ///
    /// # Errors
    /// If the child has exited.
    pub fn press(&mut self, keys: &[u8]) -> Result<()> {
        println!("keys: {}", keys.escape_ascii());
        self.keys.write_all(keys)?;
        self.keys.flush()?;
        Ok(())
    }

    /// The current screen.
    pub fn screen(&self) -> Screen {
        Screen::of(&self.received.lock().expect("nobody panics with it"))
    }

    /// Waits until the screen satisfies a condition.
    ///
    /// # Errors
    /// On a timeout. The error contains the last lines of the screen.
    pub fn see(&self, what: &str, is_right: impl Fn(&Screen) -> bool) -> Result<()> {
        wait::until(what, SEEN_WITHIN, || Ok(is_right(&self.screen()))).map_err(|error| {
            let screen = self.screen();
            let above = screen.above();
            let last = above[above.len().saturating_sub(8)..].join("\n");
            error.context(format!("the screen shows:\n{last}\n{}", screen.line()))
        })
    }

    /// Waits until this is the line with the cursor.
    ///
    /// # Errors
    /// On a timeout.
    pub fn see_line(&self, line: &str) -> Result<()> {
        self.see(&format!("the line '{line}'"), |screen| screen.line() == line)
    }

    /// Presses Enter, and waits for the next prompt. Returns the lines in between.
    ///
    /// # Errors
    /// If there is no prompt in time.
    pub fn enter(&mut self, prompt: &str) -> Result<Vec<String>> {
        let before = self.screen().above().len();
        self.press(b"\r")?;
        let is_answered =
            |screen: &Screen| screen.above().len() > before && screen.line() == prompt.trim_end();
        self.see("an answer and a prompt", is_answered)?;
        // The first line is the command itself.
        Ok(self.screen().above().split_off(before + 1))
    }

    /// Detaches with the key that people use.
    ///
    /// # Errors
    /// If the script fails or does not exit.
    pub fn detach(mut self) -> Result<()> {
        self.press(DETACH)?;
        let status = wait::exit("'shell' ends", SEEN_WITHIN, &mut self.child)?;
        ensure!(status.success(), "'shell' ended with {status}");
        Ok(())
    }
}
