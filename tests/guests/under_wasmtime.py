"""Runs a program under wasmtime: under_wasmtime.py MODULE ROOT NAME=VALUE ARGUMENT..."""

import sys

import wasmtime

module, root, variable, *arguments = sys.argv[1:]
config = wasmtime.WasiConfig()
config.argv = arguments
config.env = [variable.split("=", 1)]
config.inherit_stdout()
config.preopen_dir(root, "/")
store = wasmtime.Store()
store.set_wasi(config)
linker = wasmtime.Linker(store.engine)
linker.define_wasi()
instance = linker.instantiate(store, wasmtime.Module.from_file(store.engine, module))
try:
    instance.exports(store)["_start"](store)
except wasmtime.ExitTrap as end:
    sys.exit(end.code)
