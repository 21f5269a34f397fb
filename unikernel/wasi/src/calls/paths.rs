//! Following and opening paths.

use alloc::vec::Vec;

use base::limits::WASI_PATH_MAX_BYTES;

use super::descriptors::flags_from;
use super::{Arguments, Context, Halt, Outcome, SEARCH_FUEL};
use crate::descriptors::{Descriptor, NONBLOCK, Target};
use crate::errno::{Errno, require};
use crate::files::{Device, Follow, Inode, Kind, Location, Path, ROOT};
use crate::rights::{self, READ, Rights, WRITE};
use crate::system::System;

/// The flags of `path_open`.
#[derive(Clone, Copy)]
pub(super) struct Opening {
    pub(super) creates: bool,
    pub(super) wants_directory: bool,
    pub(super) is_exclusive: bool,
    pub(super) truncates: bool,
    pub(super) writes: bool,
}

impl Opening {
    fn new(flags: u64, rights: Rights) -> Result<Opening, Errno> {
        let [creates, wants_directory, is_exclusive, truncates] =
            [1, 2, 4, 8].map(|bit| flags & bit != 0);
        let writes = rights & WRITE != 0;
        let is_exclusive = is_exclusive && creates;
        require(flags < 16 && !(wants_directory && (creates || truncates)), Errno::Inval)?;
        Ok(Opening { creates, wants_directory, is_exclusive, truncates, writes })
    }

    /// What the directory needs, beside the right to open.
    fn rights(self) -> Rights {
        let to_create = if self.creates { rights::CREATE_FILE } else { 0 };
        to_create | if self.truncates { rights::PATH_SET_SIZE } else { 0 }
    }
}

pub(super) fn follow_from(lookup_flags: u64) -> Follow {
    if lookup_flags & 1 != 0 { Follow::Always } else { Follow::BeforeSlash }
}

fn fuel_to_follow(path: &[u8]) -> usize {
    2 * path.len() + 2 * SEARCH_FUEL * path.split(|byte| *byte == b'/').count()
}

impl Context<'_> {
    /// Reads a path, and pays for following it and for changing a directory.
    pub(super) fn path_bytes(&mut self, address: u64, length: u64) -> Outcome<Vec<u8>> {
        require(length <= WASI_PATH_MAX_BYTES as u64, Errno::NameTooLong)?;
        let path = self.read(address, length)?;
        self.charge(fuel_to_follow(&path));
        self.charge_tables();
        Ok(path)
    }

    pub(super) fn path(&mut self, address: u64, length: u64) -> Outcome<Path> {
        self.path_bytes(address, length).map(Path::new)
    }

    pub(super) fn directory(&self, fd: u64) -> Result<Inode, Errno> {
        match self.system.descriptors.get(fd)?.target {
            Target::Directory { inode, .. } => Ok(inode),
            // Zig takes descriptor 3 for its working directory without asking.
            Target::Listener(_) => Ok(ROOT),
            _ => Err(Errno::NotDir),
        }
    }

    pub(super) fn resolve<'a>(
        &mut self,
        fd: u64,
        path: &'a mut Path,
        follow: Follow,
    ) -> Result<Location<'a>, Errno> {
        let start = self.directory(fd)?;
        let System { files, meter, .. } = self.system;
        files.resolve(start, path, follow, &mut |target| {
            meter.call_fuel += (2 * SEARCH_FUEL + fuel_to_follow(target)) as u64;
        })
    }

    fn open_inode(&mut self, inode: Inode, how: Opening) -> Result<Target, Errno> {
        require(!how.is_exclusive, Errno::Exist)?;
        let System { files, clock, .. } = self.system;
        match files.metadata(inode).kind {
            Kind::Directory if how.writes || how.creates || how.truncates => Err(Errno::IsDir),
            Kind::Directory => Ok(Target::Directory { inode, is_preopened: false }),
            _ if how.wants_directory => Err(Errno::NotDir),
            Kind::Symlink => Err(Errno::Loop),
            Kind::CharacterDevice if files.device(inode) == Some(Device::Log) => Ok(Target::Log),
            Kind::CharacterDevice => Ok(Target::Device(inode)),
            _ if how.truncates => {
                files.resize(inode, 0, clock.calendar()).map(|()| Target::File(inode))
            }
            _ => Ok(Target::File(inode)),
        }
    }

    /// The rest of a blocking `path_open` of a service, whose descriptor is the call's progress less 1.
    fn await_connection(&mut self) -> Outcome<u64> {
        let fd = self.task.call.progress - 1;
        match self.system.streams.writable(self.stream(fd)?) {
            Err(Errno::Again) => Err(Halt::Block),
            Err(Errno::ConnRefused) => self.close(fd).and(Err(Errno::ConnRefused.into())),
            _ => Ok(fd),
        }
    }
}

pub(super) fn path_open(
    context: &mut Context<'_>,
    [directory, lookup, path, length, how, wanted, to_inherit, flags, _]: Arguments,
) -> Outcome<u64> {
    let mut path = context.path(path, length)?;
    let wanted = wanted as Rights;
    let how = Opening::new(how, wanted)?;
    let flags = flags_from(flags)?;
    context.permit(directory, how.rights())?;
    let inherited = context.system.descriptors.get(directory)?.inheritable;
    require((wanted | to_inherit as Rights) & rights::ALL & !inherited == 0, Errno::NotCapable)?;
    let follow = if how.is_exclusive { Follow::Never } else { follow_from(lookup) };
    let location = context.resolve(directory, &mut path, follow)?;
    if matches!(location, Location::Service(_)) && context.task.call.progress > 0 {
        return context.await_connection();
    }
    let fd = context.system.descriptors.vacancy()?;
    let target = match location {
        Location::Found { inode, .. } => context.open_inode(inode, how)?,
        Location::Free { place, has_slash } => {
            require(how.creates, Errno::NoEnt)?;
            require(!has_slash, Errno::IsDir)?;
            let now = context.system.clock.calendar();
            Target::File(context.system.files.create(place, Kind::File, &[], now)?)
        }
        Location::Key(key) => context.open_key(key, how)?,
        Location::Service(name) => {
            require(!how.wants_directory, Errno::NotDir)?;
            Target::Stream(context.system.streams.open(name)?)
        }
    };
    let descriptor = Descriptor::new(target, flags, inherited, (READ | WRITE) & !wanted);
    context.system.descriptors.put(fd, descriptor, context.task.slot);
    if matches!(location, Location::Service(_)) && flags & NONBLOCK == 0 {
        context.task.call.progress = fd + 1;
        return Err(Halt::Block);
    }
    Ok(fd)
}
