"""Prints the seconds that a program runs under wasmtime with its defaults, without compiling it.

Usage: time_wasmtime.py MODULE ROUNDS
"""

import sys
import time

import wasmtime


def run(engine: wasmtime.Engine, module: wasmtime.Module) -> float:
    store = wasmtime.Store(engine)
    store.set_wasi(wasmtime.WasiConfig())
    linker = wasmtime.Linker(engine)
    linker.define_wasi()
    start = time.perf_counter()
    linker.instantiate(store, module).exports(store)["_start"](store)
    return time.perf_counter() - start


def main() -> None:
    engine = wasmtime.Engine()
    module = wasmtime.Module.from_file(engine, sys.argv[1])
    print(min(run(engine, module) for _ in range(int(sys.argv[2]))))


main()
