"""Runs the Rust program in campaign/, which ../run has built."""

import subprocess

import stores

subprocess.run(["rust/debug/campaign", *stores.under_test().endpoints], check=True, timeout=stores.TIMEOUT_S)
