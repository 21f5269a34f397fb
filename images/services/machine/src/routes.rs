//! What leads to the service.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use net::http::{self, BodyRule};
use service::query::parameters;
use service::{Capability, Definition, Permission, Route, RouteArguments, invalid};
use wire::ServiceId;

use crate::{MachineService, Operation, TRANSFER_MAX_BYTES};

/// The limit for an uploaded image. No disk has larger slots.
const IMAGE_MAX_BYTES: usize = 64 << 20;
/// The length of a SHA-256 digest in hexadecimal.
const DIGEST_DIGITS: usize = 64;
const _: () = assert!(http::PART_BYTES.is_multiple_of(block::SECTOR_BYTES));

/// The definition of the service.
pub const DEFINITION: Definition = Definition {
    capabilities: &[Capability::Disk, Capability::Machine],
    routes: &[
        Route::page("/v1/machine", &Operation::Status).needing(Permission::BACKUP),
        Route::new("GET", "/v1/machine/disk", &Operation::ReadDisk, |request, _| {
            parameters(request, &["sector", "count"])
        })
        .needing(Permission::BACKUP),
        Route::new("PUT", "/v1/machine/disk", &Operation::WriteDisk, |request, _| {
            with_content(request, "sector")
        })
        .taking(BodyRule { max_bytes: TRANSFER_MAX_BYTES, is_in_parts: false })
        .needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/disk/seize", &Operation::SeizeDisk, |request, _| {
            parameters(request, &[])
        })
        .needing(Permission::MACHINE),
        Route::new("PUT", "/v1/machine/image", &Operation::UploadImage, part)
            .taking(BodyRule { max_bytes: IMAGE_MAX_BYTES, is_in_parts: true })
            .needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/image/try", &Operation::TryImage, |request, _| {
            parameters(request, &["seconds"])
        })
        .needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/image/confirm", &Operation::ConfirmImage, |request, _| {
            parameters(request, &[])
        })
        .needing(Permission::MACHINE),
        Route::page("/v1/machine/settings", &Operation::ShowSettings).needing(Permission::MACHINE),
        Route::new("POST", "/v1/machine/settings/try", &Operation::TrySettings, |request, _| {
            with_content(request, "seconds")
        })
        .needing(Permission::MACHINE),
        Route::new(
            "POST",
            "/v1/machine/settings/confirm",
            &Operation::ConfirmSettings,
            |request, _| parameters(request, &[]),
        )
        .needing(Permission::MACHINE),
        Route::page("/v1/machine/log", &Operation::LastLog).needing(Permission::MACHINE),
    ],
    ..Definition::new("machine", service::Area::Members, ServiceId::new(12), |start| {
        Ok(Some(Box::new(MachineService::new(start.machine.clone(), start.blocks.clone()))))
    })
};

/// The arguments of a request with one parameter: its value, and the content.
fn with_content(request: &http::Request, parameter: &str) -> RouteArguments {
    let mut arguments = parameters(request, &[parameter])?;
    arguments.push(Bytes::copy_from_slice(&request.content));
    Ok(arguments)
}

/// The arguments of a part of an image: the digest of the whole image, and the content of the part.
fn part(request: &http::Request, _: &str) -> RouteArguments {
    let digest =
        parameters(request, &["sha256"])?.pop().filter(|digest| digest.len() == DIGEST_DIGITS);
    let digest =
        digest.ok_or_else(|| invalid("sha256 must be the digest of the image, in 64 digits"))?;
    Ok(Vec::from([digest, Bytes::copy_from_slice(&request.content)]))
}
