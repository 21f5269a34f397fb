//! Runs a module in wasmi.

use wasm::{ExternType, Trap, ValType, Value};
use wasmi::errors::{ErrorKind, InstantiationError, MemoryError};
use wasmi::{Engine, F32, F64, Store, TrapCode, Val};

use crate::{Call, Observed, host_results};

/// An engine for the features that we have.
pub fn engine() -> Engine {
    let mut config = wasmi::Config::default();
    config.wasm_multi_memory(false).wasm_relaxed_simd(false);
    Engine::new(config.compilation_mode(wasmi::CompilationMode::Eager))
}

fn to_wasmi(value: Value) -> Val {
    match value {
        Value::I32(value) => Val::I32(value),
        Value::I64(value) => Val::I64(value),
        Value::F32(bits) => Val::F32(F32::from_bits(bits)),
        Value::F64(bits) => Val::F64(F64::from_bits(bits)),
        Value::FuncRef(_) => Val::default_for_ty(wasmi::ValType::FuncRef),
        Value::ExternRef(_) => Val::default_for_ty(wasmi::ValType::ExternRef),
        Value::V128(_) => Val::V128(crate::visible(value).into()),
        Value::ExnRef(_) => unreachable!("wasmi has no exceptions"),
    }
}

fn visible(value: &Val) -> u128 {
    match value {
        Val::I32(value) => (*value as u32).into(),
        Val::I64(value) => (*value as u64).into(),
        Val::F32(value) => value.to_bits().into(),
        Val::F64(value) => value.to_bits().into(),
        Val::FuncRef(reference) => (!reference.is_null()).into(),
        Val::ExternRef(reference) => (!reference.is_null()).into(),
        Val::V128(value) => value.as_u128(),
    }
}

fn trap(error: wasmi::Error) -> Trap {
    match (error.as_trap_code(), error.kind()) {
        (Some(TrapCode::UnreachableCodeReached), _) => Trap::Unreachable,
        (Some(TrapCode::MemoryOutOfBounds), _)
        | (_, ErrorKind::Memory(MemoryError::OutOfBoundsAccess)) => Trap::MemoryOutOfBounds,
        (Some(TrapCode::TableOutOfBounds), _)
        | (_, ErrorKind::Instantiation(InstantiationError::ElementSegmentDoesNotFit { .. })) => {
            Trap::TableOutOfBounds
        }
        (Some(TrapCode::IndirectCallToNull), _) => Trap::UninitializedElement,
        (Some(TrapCode::IntegerDivisionByZero), _) => Trap::DivisionByZero,
        (Some(TrapCode::IntegerOverflow), _) => Trap::IntegerOverflow,
        (Some(TrapCode::BadConversionToInteger), _) => Trap::InvalidConversion,
        (Some(TrapCode::BadSignature), _) => Trap::IndirectCallTypeMismatch,
        _ => panic!("wasmi: {error}"),
    }
}

/// `ours` supplies the types of imports and the order of exports.
pub fn observe(binary: &[u8], ours: &wasm::Module, calls: &[Call]) -> Observed {
    let engine = engine();
    let module = wasmi::Module::new(&engine, binary).unwrap();
    let mut store = Store::new(&engine, Vec::<Vec<u128>>::new());
    let imports = module.imports().zip(0..).map(|(import, index)| {
        let types: Vec<ValType> = ours.function_type(index).unwrap().results.to_vec();
        let ty = import.ty().func().unwrap().clone();
        wasmi::Extern::Func(wasmi::Func::new(
            &mut store,
            ty,
            move |mut caller, arguments, results| {
                caller.data_mut().push(arguments.iter().map(visible).collect());
                let values = host_results(caller.data().len(), &types);
                results
                    .iter_mut()
                    .zip(values)
                    .for_each(|(result, value)| *result = to_wasmi(value));
                Ok(())
            },
        ))
    });
    let imports: Vec<_> = imports.collect();
    let mut observed = Observed::default();
    match wasmi::Instance::new(&mut store, &module, &imports) {
        Err(error) => observed.endings.push(Err(trap(error))),
        Ok(instance) => {
            observed.endings.push(Ok(Vec::new()));
            for Call { name, arguments } in calls {
                let function = instance.get_func(&store, name).unwrap();
                let arguments: Vec<_> = arguments.iter().copied().map(to_wasmi).collect();
                let mut results = vec![Val::I32(0); function.ty(&store).results().len()];
                let ending = function.call(&mut store, &arguments, &mut results).map_err(trap);
                observed.endings.push(ending.map(|()| results.iter().map(visible).collect()));
            }
            for export in ours.exports() {
                if let Some(global) = instance.get_global(&store, export.name) {
                    observed.globals.push(visible(&global.get(&store)));
                } else if matches!(export.ty, ExternType::Memory(_)) {
                    let memory = instance.get_memory(&store, export.name).unwrap();
                    observed.memory = memory.data(&store).to_vec();
                }
            }
        }
    }
    Observed { host_calls: store.into_data(), ..observed }
}
