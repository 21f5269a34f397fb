//! Carries out the definitions of a valid component, as an engine does when it instantiates one.

use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use wasmparser::{
    CanonicalFunction, CanonicalOption, Chunk, ComponentAlias, ComponentExternalKind as Kind,
    ComponentImport, ComponentInstance, ComponentOuterAliasKind, ComponentType, ExternalKind,
    FromReader, Instance, Parser, Payload, SectionLimited,
};

use crate::at;
use crate::glue::{Entry, Glue, Lifted};
use crate::instance::{Exports, Extern};
use crate::interfaces::{AVAILABLE, candidates, stable_name};

/// How deeply instantiations of components may nest.
const DEPTH_MAX: usize = 16;
/// How much may be read beyond the binary's size, because parts of it are instantiated more than once.
const REPEATED_MAX_BYTES: usize = 1 << 20;

const USE_STABLE: &str = "build it for WASI 0.2, such as with the target wasm32-wasip2";

/// The IDs of the guest's functions that the canonical ABI calls around a call.
struct Callbacks {
    realloc: Option<u32>,
    post_return: Option<u32>,
}

type Items<'a> = BTreeMap<&'a str, Item<'a>>;

#[derive(Clone)]
enum Item<'a> {
    Module(&'a [u8]),
    /// With the scope in which it is defined.
    Component(&'a [u8], usize),
    Instance(Rc<Items<'a>>),
    Lifted(Lifted),
    /// A resource of the guest, with its destructor.
    Resource(Option<u32>),
    OtherType,
    /// An import of the outermost component, and the name of something in it.
    Host(&'a str, &'a str),
}

/// The index spaces of one instance of a component.
#[derive(Default)]
struct Scope<'a> {
    outer: Option<usize>,
    /// By [`Kind`].
    items: [Vec<Item<'a>>; 6],
    /// By [`ExternalKind`].
    externs: [Vec<Extern>; 6],
    core_instances: Vec<Rc<Exports<'a>>>,
    /// The outermost has none.
    arguments: Option<Items<'a>>,
    exports: Items<'a>,
}

struct Evaluator<'a, 'b> {
    glue: &'b mut Glue<'a>,
    scopes: Vec<Scope<'a>>,
    current: usize,
    depth: usize,
    budget_bytes: usize,
}

/// Instantiates a component, and finds the function that runs it.
pub(crate) fn entry<'a>(component: &'a [u8], glue: &mut Glue<'a>) -> Result<Entry> {
    let budget_bytes = component.len() + REPEATED_MAX_BYTES;
    let mut evaluator = Evaluator { glue, scopes: Vec::new(), current: 0, depth: 0, budget_bytes };
    let exports = evaluator.instantiate(component, Scope::default())?;
    let find = |interface: &str, function: &str| {
        let (_, item) = exports.iter().find(|(name, _)| stable_name(name) == Some(interface))?;
        let Item::Instance(items) = item else { return None };
        if let Item::Lifted(lifted) = items.get(function)? { Some(*lifted) } else { None }
    };
    let handler = find("wasi:http/incoming-handler", "handle").map(Entry::Handler);
    handler.or(find("wasi:cli/run", "run").map(Entry::Command)).with_context(|| {
        let names: Vec<_> = exports.keys().take(8).collect();
        format!(
            "the component exports {names:?}, but neither wasi:http/incoming-handler nor wasi:cli/run of \
             WASI 0.2: build it for the world wasi:http/proxy or wasi:cli/command"
        )
    })
}

impl<'a> Evaluator<'a, '_> {
    fn scope(&mut self) -> &mut Scope<'a> {
        &mut self.scopes[self.current]
    }

    fn item(&mut self, kind: Kind, index: u32) -> Result<Item<'a>> {
        at(&self.scope().items[kind as usize], index)
    }

    fn add(&mut self, kind: Kind, item: Item<'a>) -> Result<()> {
        self.scope().items[kind as usize].push(item);
        self.glue.joined.count_items(1)
    }

    fn core_function(&mut self, index: u32) -> Result<u32> {
        match at(&self.scope().externs[ExternalKind::Func as usize], index)? {
            Extern::Index(function) => Ok(function),
            Extern::Unreachable => bail!("the component uses a function of UDP as its own"),
        }
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        let rest = self.budget_bytes.checked_sub(bytes);
        self.budget_bytes =
            rest.context("the component instantiates more than 1 MiB repeatedly")?;
        Ok(())
    }

    fn instantiate(&mut self, mut binary: &'a [u8], scope: Scope<'a>) -> Result<Items<'a>> {
        ensure!(self.depth < DEPTH_MAX, "the component has more than {DEPTH_MAX} levels");
        let caller = std::mem::replace(&mut self.current, self.scopes.len());
        self.scopes.push(scope);
        self.depth += 1;
        let mut parser = Parser::new(0);
        while let Chunk::Parsed { consumed, payload } = parser.parse(binary, true)? {
            self.charge(consumed)?;
            binary = &binary[consumed..];
            let mut nested = |range: std::ops::Range<u64>| {
                binary.split_off(..(range.end - range.start) as usize).context("it is cut off")
            };
            match payload {
                Payload::ModuleSection { unchecked_range, .. } => {
                    self.add(Kind::Module, Item::Module(nested(unchecked_range)?))?
                }
                Payload::ComponentSection { unchecked_range: range, .. } => {
                    self.add(Kind::Component, Item::Component(nested(range)?, self.current))?
                }
                Payload::End(_) => break,
                section => self.section(section)?,
            }
        }
        let exports = std::mem::take(&mut self.scope().exports);
        self.current = caller;
        self.depth -= 1;
        Ok(exports)
    }

    fn section(&mut self, section: Payload<'a>) -> Result<()> {
        match section {
            Payload::InstanceSection(all) => self.each(all, Self::core_instance),
            Payload::ComponentInstanceSection(all) => self.each(all, Self::instance),
            Payload::ComponentAliasSection(all) => self.each(all, Self::alias),
            Payload::ComponentCanonicalSection(all) => self.each(all, Self::canonical),
            Payload::ComponentImportSection(all) => self.each(all, Self::import),
            Payload::ComponentTypeSection(all) => self.each(all, |this, definition| {
                let ComponentType::Resource { dtor, .. } = definition else {
                    return this.add(Kind::Type, Item::OtherType);
                };
                let destructor = dtor.map(|it| this.core_function(it)).transpose()?;
                this.add(Kind::Type, Item::Resource(destructor))
            }),
            Payload::ComponentExportSection(all) => self.each(all, |this, export| {
                let item = this.item(export.kind, export.index)?;
                this.scope().exports.insert(export.name.name, item.clone());
                this.add(export.kind, item)
            }),
            Payload::ComponentStartSection { .. } => {
                bail!("the component has a start function: {USE_STABLE}")
            }
            _ => Ok(()),
        }
    }

    fn each<T: FromReader<'a>>(
        &mut self,
        section: SectionLimited<'a, T>,
        define: fn(&mut Self, T) -> Result<()>,
    ) -> Result<()> {
        section.into_iter().try_for_each(|definition| define(self, definition?))
    }

    fn import(&mut self, import: ComponentImport<'a>) -> Result<()> {
        let name = import.name.name;
        let item = match &self.scope().arguments {
            Some(arguments) => named(arguments, name)?,
            None if name.starts_with("wasi:") && name.contains("@0.3") => {
                bail!("the component imports '{name}', but WASI 0.3 is not supported: {USE_STABLE}")
            }
            None => Item::Host(name, ""),
        };
        self.add(import.ty.kind(), item)
    }

    fn alias(&mut self, alias: ComponentAlias<'a>) -> Result<()> {
        match alias {
            ComponentAlias::InstanceExport { kind, instance_index, name } => {
                match self.item(Kind::Instance, instance_index)? {
                    Item::Instance(items) => self.add(kind, named(&items, name)?),
                    Item::Host(interface, "") => self.add(kind, Item::Host(interface, name)),
                    other => Err(unavailable(&other)),
                }
            }
            ComponentAlias::CoreInstanceExport { kind, instance_index, name } => {
                let item = named(&*at(&self.scope().core_instances, instance_index)?, name)?;
                self.scope().externs[kind as usize].push(item);
                Ok(())
            }
            ComponentAlias::Outer { kind, count, index } => {
                let kind = match kind {
                    ComponentOuterAliasKind::CoreType => return Ok(()),
                    ComponentOuterAliasKind::CoreModule => Kind::Module,
                    ComponentOuterAliasKind::Type => Kind::Type,
                    ComponentOuterAliasKind::Component => Kind::Component,
                };
                let scope = (0..count).try_fold(self.current, |it, _| self.scopes[it].outer);
                let scope = &self.scopes[scope.context("an alias leaves the component")?];
                self.add(kind, at(&scope.items[kind as usize], index)?)
            }
        }
    }

    fn instance(&mut self, instance: ComponentInstance<'a>) -> Result<()> {
        let mut items = Items::new();
        match instance {
            ComponentInstance::FromExports(exports) => {
                for export in exports {
                    items.insert(export.name.name, self.item(export.kind, export.index)?);
                }
            }
            ComponentInstance::Instantiate { component_index, args } => {
                for argument in args {
                    items.insert(argument.name, self.item(argument.kind, argument.index)?);
                }
                let item = self.item(Kind::Component, component_index)?;
                let Item::Component(binary, outer) = item else { return Err(unavailable(&item)) };
                let scope =
                    Scope { outer: Some(outer), arguments: Some(items), ..Scope::default() };
                items = self.instantiate(binary, scope)?;
            }
        }
        self.add(Kind::Instance, Item::Instance(Rc::new(items)))
    }

    fn core_instance(&mut self, instance: Instance<'a>) -> Result<()> {
        let mut exports = Exports::new();
        match instance {
            Instance::FromExports(all) => {
                for it in all {
                    exports.insert(it.name, at(&self.scope().externs[it.kind as usize], it.index)?);
                }
            }
            Instance::Instantiate { module_index, args } => {
                let mut arguments = BTreeMap::new();
                for it in args {
                    arguments.insert(it.name, at(&self.scope().core_instances, it.index)?);
                }
                let item = self.item(Kind::Module, module_index)?;
                let Item::Module(binary) = item else { return Err(unavailable(&item)) };
                self.charge(binary.len())?;
                exports = self.glue.joined.instantiate(binary, &mut |_, import, _| {
                    named(&*named(&arguments, import.module)?, import.name)
                })?;
            }
        }
        self.scope().core_instances.push(Rc::new(exports));
        Ok(())
    }

    fn canonical(&mut self, definition: CanonicalFunction) -> Result<()> {
        let function = match definition {
            CanonicalFunction::Lift { core_func_index, options, .. } => {
                let post_return = self.options(&options)?.post_return;
                let function = self.core_function(core_func_index)?;
                return self.add(Kind::Func, Item::Lifted(Lifted { function, post_return }));
            }
            CanonicalFunction::Lower { func_index, options } => {
                let item = self.item(Kind::Func, func_index)?;
                let realloc = self.options(&options)?.realloc;
                let Item::Host(interface, name) = item else { return Err(unavailable(&item)) };
                let mut interfaces = candidates(interface).into_iter();
                let lowered = interfaces.find_map(|it| self.glue.lower(it, name, realloc));
                lowered.ok_or_else(|| unavailable(&item))?
            }
            CanonicalFunction::ResourceNew { .. } => self.glue.new_resource(),
            CanonicalFunction::ResourceRep { .. } => self.glue.representation(),
            CanonicalFunction::ResourceDrop { resource } => {
                match self.item(Kind::Type, resource)? {
                    Item::Resource(destructor) => self.glue.drop_own_resource(destructor),
                    _ => Extern::Index(self.glue.export("adapter#resource.drop")?),
                }
            }
            other => bail!("the component uses tasks or threads ({other:?}): {USE_STABLE}"),
        };
        self.scope().externs[ExternalKind::Func as usize].push(function);
        self.glue.joined.count_items(1)
    }

    /// The functions that these options name.
    fn options(&mut self, options: &[CanonicalOption]) -> Result<Callbacks> {
        let mut realloc = None;
        let mut post_return = None;
        for option in options {
            match *option {
                CanonicalOption::UTF8 | CanonicalOption::Memory(_) => {}
                CanonicalOption::Realloc(it) => realloc = Some(self.core_function(it)?),
                CanonicalOption::PostReturn(it) => post_return = Some(self.core_function(it)?),
                CanonicalOption::UTF16 | CanonicalOption::CompactUTF16 => {
                    bail!("the component's strings are in UTF-16: build it with the encoding UTF-8")
                }
                other => bail!("the component uses the option {other:?}: {USE_STABLE}"),
            }
        }
        Ok(Callbacks { realloc, post_return })
    }
}

fn named<T: Clone>(items: &BTreeMap<&str, T>, name: &str) -> Result<T> {
    items
        .get(name)
        .cloned()
        .with_context(|| format!("the component is not valid: it has no '{name}'"))
}

fn unavailable(item: &Item<'_>) -> anyhow::Error {
    let what = match item {
        Item::Host(import, "") => format!("'{import}'"),
        Item::Host(interface, name) => format!("'{name}' from '{interface}'"),
        _ => {
            return anyhow::anyhow!(
                "parts of the component call each other: {}",
                crate::instance::SPLIT
            );
        }
    };
    anyhow::anyhow!("the component imports {what}, but {AVAILABLE}: build it without that import")
}
