//! What leads to the service.

use alloc::boxed::Box;
use alloc::vec::Vec;

use base::codec::Codec;
use bytes::Bytes;
use net::http::{self, BodyRule};
use service::query::parameters;
use service::{Definition, Permission, Route, RouteArguments, invalid};
use wire::ServiceId;

use crate::images::Position;
use crate::{MachineService, TRANSFER_MAX_BYTES};

/// No disk has larger slots.
const IMAGE_MAX_BYTES: usize = 64 << 20;
const _: () = assert!(http::PART_BYTES.is_multiple_of(block::SECTOR_BYTES));

/// The definition of the service.
pub const DEFINITION: Definition = Definition {
    routes: &[
        Route::page("/v1/machine", "status").needing(Permission::MACHINE),
        Route::new("GET", "/v1/machine/disk", "read", |request, _| {
            parameters(request, &["sector", "count"])
        })
        .needing(Permission::MACHINE),
        Route::new("PUT", "/v1/machine/disk", "write", sectors)
            .taking(BodyRule { max_bytes: TRANSFER_MAX_BYTES, is_in_parts: false })
            .needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/disk/seize", "seize", |request, _| {
            parameters(request, &[])
        })
        .needing(Permission::MACHINE),
        Route::new("PUT", "/v1/machine/image", "upload", part)
            .taking(BodyRule { max_bytes: IMAGE_MAX_BYTES, is_in_parts: true })
            .needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/image/try", "try", |request, _| {
            parameters(request, &["seconds"])
        })
        .needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/image/confirm", "confirm", |request, _| {
            parameters(request, &[])
        })
        .needing(Permission::MACHINE),
    ],
    ..Definition::new("machine", service::Area::Members, ServiceId::new(12), |start| {
        Ok(Some(Box::new(MachineService::new(start.machine.clone(), start.blocks.clone()))))
    })
};

fn sectors(request: &http::Request, _: &str) -> RouteArguments {
    let mut arguments = parameters(request, &["sector"])?;
    arguments.push(Bytes::copy_from_slice(&request.content));
    Ok(arguments)
}

fn part(request: &http::Request, _: &str) -> RouteArguments {
    let digest = parameters(request, &["sha256"])?.pop().filter(|digest| digest.len() == 64);
    let digest =
        digest.ok_or_else(|| invalid("sha256 must be the digest of the image, in 64 digits"))?;
    let position: Position =
        request.part.map_or(((0, 0), true), |it| ((it.connection, it.offset as u64), it.is_last));
    Ok(Vec::from([digest, position.to_bytes().into(), Bytes::copy_from_slice(&request.content)]))
}
